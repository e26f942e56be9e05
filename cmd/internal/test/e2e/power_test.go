package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"colod/deploy/lab"
)

// TestPowerFailure walks through the tables of "Both hosts lost power" in docs/troubleshooting.md:
// whichever host comes back, the VM goes on from the last state that a client has seen, or a
// person decides.
func TestPowerFailure(t *testing.T) {
	besideEarly(t)
	l := up(t, "power", lab.Options{Disk: "32M", NoRestart: true})
	const primary, secondary = 0, 1
	const force = "start guest --force --yes"
	saved := "" // what is on the VM's disk
	for _, c := range []struct {
		what    string
		alone   bool // the VM ran unprotected when the primary's host lost power
		newDisk bool // the primary's host has one
		back    []int
		says    string // what the status then says on the last of these hosts, until somebody types, or the others are back
		types   string // there
		runs    int
	}{
		{what: "both hosts are back", back: []int{secondary, primary}, runs: primary},
		{what: "both, the primary's with a new disk", newDisk: true, back: []int{primary, secondary}, runs: secondary},
		{what: "only the primary's host is back, and nobody waits", back: []int{primary}, types: "start guest", runs: primary},
		{what: "only the secondary's host is back", back: []int{secondary}, runs: secondary},
		{what: "only the secondary's host is back, and nobody waits", back: []int{secondary}, types: "start guest", runs: secondary},
		{what: "only the primary's host is back, with a new disk", newDisk: true, back: []int{primary}, says: "does not exist", runs: secondary},
		{what: "unprotected, its host is back", alone: true, back: []int{primary}, runs: primary},
		{what: "unprotected, only the other host is back", alone: true, back: []int{secondary}, says: "colod start guest --force", types: force, runs: secondary},
		{what: "unprotected, both, its host with a new disk", alone: true, newDisk: true, back: []int{primary, secondary}, says: "colod start guest --force", types: force, runs: secondary},
	} {
		st := awaitRoles(t, l, "", "")
		hosts := []string{st.Speaker, st.Standby}
		save := func(what string) string {
			inVM(t, l, "echo \""+what+"\" >> /data/log && sync")
			return what + "\n"
		}
		saved += save(c.what)
		if c.alone {
			fault(t, l, lab.KillHost, hosts[secondary])
			if err := l.AwaitState(t.Context(), "solo"); err != nil {
				t.Fatal(err)
			}
			if more := save(c.what + ": more"); c.runs == primary {
				saved += more
			}
		}
		powerOff(t, l, hosts)
		if c.newDisk {
			newDisk(t, l, hosts[primary])
		}
		began := time.Now()
		for _, i := range c.back {
			fault(t, l, lab.Heal, hosts[i])
		}
		last := hosts[c.back[len(c.back)-1]]
		if c.says != "" {
			typed(t, l, last, "status guest", c.says)
		}
		if c.types != "" {
			typed(t, l, last, c.types, "guest now runs on host "+last+",") // it may be protected already
		}
		if c.says != "" && c.types == "" {
			fault(t, l, lab.Heal, hosts[c.runs])
		}
		if err := l.AwaitVM(t.Context()); err != nil {
			t.Fatalf("%s: %v\n%s", c.what, err, l.Logs(60))
		}
		if got := inVM(t, l, "cat /data/log"); got != saved {
			t.Fatalf("%s: the guest has saved %q, want %q\n%s", c.what, got, saved, l.Logs(60))
		}
		if now := status(t, l); now.Speaker != hosts[c.runs] {
			t.Errorf("%s: the guest runs on %s, want %s\n%s", c.what, now.Speaker, hosts[c.runs], l.Logs(60))
		}
		t.Logf("%s: in service after %.1f s", c.what, time.Since(began).Seconds())
		for _, host := range hosts {
			fault(t, l, lab.Heal, host)
		}
	}
	backInTime(t, l)
}

// powerOff takes the power of all these hosts at the same time.
func powerOff(t *testing.T, l *lab.Lab, hosts []string) {
	t.Helper()
	stopDaemons(l, hosts)
	var all sync.WaitGroup
	for _, host := range hosts {
		all.Go(func() {
			if _, err := l.Fault(t.Context(), lab.KillHost, host); err != nil {
				t.Errorf("switch off %s: %v", host, err)
			}
		})
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// stopDaemons stops colod on hosts that are about to lose power together. On a loaded machine the
// cuts may be more than a heartbeat timeout apart, and the later host would go on alone.
func stopDaemons(l *lab.Lab, hosts []string) {
	var pids []int
	for _, host := range hosts {
		if pid, err := l.Daemon(host); err == nil { // the host may be off
			pids = append(pids, pid)
		}
	}
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGSTOP) // it may have ended
	}
}

// newDisk leaves a host without the VM's image and without all that colod had noted.
func newDisk(t *testing.T, l *lab.Lab, host string) {
	t.Helper()
	for _, path := range []string{l.DiskImage(host), filepath.Join(filepath.Dir(l.DiskImage(host)), "state")} {
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
	}
}

// typed runs a command of colod on a host until it says what is wanted: a daemon that has just
// started knows little.
func typed(t *testing.T, l *lab.Lab, host, command, want string) {
	t.Helper()
	args := append(strings.Fields(command), "--socket", l.Socket(host))
	for end := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		if strings.Contains(string(out), want) {
			t.Logf("colod %s on %s: %s", command, host, out)
			return
		}
		if time.Now().After(end) {
			t.Fatalf("colod %s on %s: %v: %s\n%s", command, host, err, out, l.Logs(60))
		}
	}
}
