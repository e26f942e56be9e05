package pollset

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/priority"
	"colod/internal/test/must"
)

// echoWaits names the environment variable that makes the test program an echo server. Its value
// says how the server waits.
const echoWaits = "COLOD_TEST_ECHO_WAITS"

// BenchmarkMonitor counts what a request costs a process that waits in ppoll(2) or in a Set, with
// and without priority.Calm. The server is a process of its own, because Calm cannot be undone. The
// reasons are in docs/decisions/README.md.
func BenchmarkMonitor(b *testing.B) {
	if how := os.Getenv(echoWaits); how != "" {
		serveEcho(b, how)
		os.Exit(0)
	}
	for _, pause := range []time.Duration{time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond} {
		for _, how := range []string{"ppoll", "ppoll+calm", "set", "set+calm"} {
			b.Run(fmt.Sprint(pause, "/", how), func(b *testing.B) { measureEcho(b, how, pause) })
		}
	}
}

// serveEcho returns each byte of its standard input, a socket, until that is closed.
func serveEcho(b *testing.B, how string) {
	const socket = 0
	runtime.GOMAXPROCS(runtime.NumCPU() + priority.Spare)
	how, isCalm := strings.CutSuffix(how, "+calm")
	if isCalm {
		priority.Calm()
	}
	s, err := New()
	must.OK(b, err)
	s.Add(socket, In, b)
	wait := func() { must.OK(b, s.Wait(-1)) }
	if how == "ppoll" {
		runtime.LockOSThread()
		fds := []unix.PollFd{{Fd: socket, Events: unix.POLLIN}}
		wait = func() { unix.Ppoll(fds, nil, nil) } // after a signal, the read finds nothing
	}
	must.OK(b, unix.SetNonblock(socket, true))
	var buf [1]byte
	for {
		wait()
		if n, err := unix.Read(socket, buf[:]); n > 0 {
			unix.Write(socket, buf[:])
		} else if err != unix.EAGAIN {
			return
		}
	}
}

// measureEcho sends requests to a new server, and pauses before each.
func measureEcho(b *testing.B, how string, pause time.Duration) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must.OK(b, err)
	client, socket := os.NewFile(uintptr(fds[0]), "client"), os.NewFile(uintptr(fds[1]), "server")
	defer client.Close()
	server := exec.Command(os.Args[0], "-test.run=^$", "-test.bench=^BenchmarkMonitor$")
	server.Env, server.Stdin, server.Stderr = append(os.Environ(), echoWaits+"="+how), socket, os.Stderr
	must.OK(b, server.Start())
	socket.Close()
	request := func() {
		time.Sleep(pause)
		var buf [1]byte
		_, err := client.Write(buf[:])
		must.OK(b, err)
		_, err = client.Read(buf[:])
		must.OK(b, err)
	}
	for began := time.Now(); time.Since(began) < time.Second/2; { // the monitor starts at its fastest
		request()
	}
	monitorBefore, allBefore := readUsage(b, server.Process.Pid)
	for b.Loop() {
		request()
	}
	monitor, all := readUsage(b, server.Process.Pid)
	client.Close()
	must.OK(b, server.Wait())
	n := float64(b.N)
	b.ReportMetric((monitor.switches-monitorBefore.switches)/n, "monitor-wakeups/op")
	b.ReportMetric((monitor.ns-monitorBefore.ns)/n/1000, "monitor-cpu-µs/op")
	b.ReportMetric((all.switches-allBefore.switches)/n, "switches/op")
	b.ReportMetric((all.ns-allBefore.ns)/n/1000, "cpu-µs/op")
}

// usage is how long and how often threads have had a processor.
type usage struct{ ns, switches float64 }

// readUsage returns the usage of a process's monitor thread, and that of all its threads. The
// kernel lists threads in the order of their creation, and the runtime makes the monitor first.
func readUsage(b *testing.B, pid int) (monitor, all usage) {
	dir, err := os.Open(fmt.Sprintf("/proc/%d/task", pid))
	must.OK(b, err)
	defer dir.Close()
	threads, err := dir.Readdirnames(0)
	must.OK(b, err)
	for i, thread := range threads {
		text, err := os.ReadFile(dir.Name() + "/" + thread + "/schedstat")
		must.OK(b, err)
		var u usage
		var waited float64
		_, err = fmt.Sscan(string(text), &u.ns, &waited, &u.switches)
		must.OK(b, err)
		if i == 1 {
			monitor = u
		}
		all.ns, all.switches = all.ns+u.ns, all.switches+u.switches
	}
	return monitor, all
}
