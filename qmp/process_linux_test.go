package qmp

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

// A child that was let go of is still reaped, and a signal that comes while it is being reaped
// finds a process that is gone, never a closed handle.
func TestSignalWhileReaped(t *testing.T) {
	for range 200 {
		cmd := exec.Command("sleep", "60")
		must.OK(t, cmd.Start())
		p, err := openProcess(cmd.Process.Pid, func() string { return cmd.Wait().Error() })
		must.OK(t, err)
		p.release()
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for !p.ended() {
					if err := p.kill(); err != nil {
						t.Errorf("kill of a process that is being reaped: %v", err)
						return
					}
				}
			})
		}
		wg.Wait()
		if t.Failed() {
			return
		}
	}
}

// threadsChild is set for the process whose threads TestThreadEndsAlone watches.
const threadsChild = "QMP_THREADS"

func init() {
	if os.Getenv(threadsChild) != "" {
		runtime.LockOSThread() // the main goroutine keeps the main thread, which Go never ends
	}
}

// A thread that ends alone, as that of an unplugged vCPU does, is not the end of the process. One
// that ends with the process is.
func TestThreadEndsAlone(t *testing.T) {
	if os.Getenv(threadsChild) != "" {
		end := make(chan struct{})
		for range 2 {
			go func() {
				runtime.LockOSThread() // the thread ends with the goroutine
				fmt.Println(unix.Gettid())
				<-end
			}()
		}
		_, _ = bufio.NewReader(os.Stdin).ReadString('\n')
		end <- struct{}{}
		time.Sleep(time.Hour)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestThreadEndsAlone$")
	cmd.Env = append(os.Environ(), threadsChild+"=yes")
	in, err := cmd.StdinPipe()
	must.OK(t, err)
	out, err := cmd.StdoutPipe()
	must.OK(t, err)
	must.OK(t, cmd.Start())
	p, err := openProcess(cmd.Process.Pid, func() string { _ = cmd.Wait(); return "killed" })
	must.OK(t, err)
	defer p.release()
	defer p.kill()
	watched := func() int {
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.threads)
	}
	lines := bufio.NewReader(out)
	for range 2 {
		var tid int
		if _, err := fmt.Fscanln(lines, &tid); err != nil {
			t.Fatal(err)
		}
		p.watchThread(tid)
	}
	all := watched() // none with a kernel that has no handles of threads
	if _, err := fmt.Fprintln(in, "end one"); err != nil {
		t.Fatal(err)
	}
	for all > 0 && watched() == all {
		select {
		case <-p.died:
			t.Fatalf("the end of one thread counts as that of the process: %s", p.status())
		case <-time.After(time.Millisecond):
		}
	}
	select {
	case <-p.died:
		t.Fatal("the process counts as ended")
	default:
	}
	must.OK(t, p.kill())
	<-p.died
}
