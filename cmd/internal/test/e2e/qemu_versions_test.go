package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/internal/test/must"
)

// qemuSuites are the releases of Debian with QEMU 7.2, 10.0 and 11.
var qemuSuites = []string{"bookworm", "trixie", "trixie-backports"}

// unpackQEMU returns the QEMU of a release of Debian.
func unpackQEMU(t *testing.T, suite string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "../../../../deploy/test/qemu.sh", suite)
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("unpack the QEMU of %s: %v\n%s", suite, err, &said)
	}
	return strings.TrimSpace(string(out))
}

// installQEMU replaces the program that both hosts of a lab start, as a package does.
func installQEMU(t *testing.T, link, suite string) {
	t.Helper()
	must.OK(t, os.Symlink(unpackQEMU(t, suite), link+".new"))
	must.OK(t, os.Rename(link+".new", link))
}

// upWithQEMU makes a lab whose QEMU can be replaced at the returned link.
func upWithQEMU(t *testing.T, name, suite string) (l *lab.Lab, link string) {
	t.Helper()
	for _, s := range qemuSuites {
		unpackQEMU(t, s)
	}
	link = filepath.Join(t.TempDir(), "qemu-system-x86_64")
	installQEMU(t, link, suite)
	return up(t, name, lab.Options{QEMU: link, Accel: "tcg", Disk: "64M", Defaults: true}), link
}

// awaitPrimaryStatus returns the first status of the primary that fulfils the condition.
func awaitPrimaryStatus(t *testing.T, l *lab.Lab, what string, is func(*lab.Status) bool) *lab.Status {
	t.Helper()
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		st, err := l.Status(t.Context())
		if err == nil && is(st) {
			return st
		}
		if time.Since(start) > 4*time.Minute {
			t.Fatalf("no %s: %+v, %v\n%s", what, st, err, l.Logs(40))
		}
	}
}

// reprotect waits until the VM is protected in a later generation.
func reprotect(t *testing.T, l *lab.Lab, before *lab.Status) *lab.Status {
	t.Helper()
	return awaitPrimaryStatus(t, l, "new protection", func(st *lab.Status) bool { return st.Generation > before.Generation && replicating(st) })
}

// needsShutdown returns why the status says that the installed QEMU cannot take the VM; "" if it
// does not.
func needsShutdown(st *lab.Status) string {
	for _, f := range st.Fallbacks {
		if f.Name == "needs-shutdown" {
			return f.Cause
		}
	}
	return ""
}

// TestQEMUUpgrade follows "Upgrade QEMU" in docs/install.md, from 7.2 to 10.0 to 11, with one
// checked connection and a file on the disk.
func TestQEMUUpgrade(t *testing.T) {
	beside(t)
	l, link := upWithQEMU(t, "qemu", qemuSuites[0])
	s := begin(t, l, working, client.Load{Kind: client.Echo, Rate: 4 << 10, Name: "echo"})
	sum := inVM(t, l, "dd if=/dev/urandom of=/data/f bs=64k count=8 conv=fsync 2>/dev/null; sha256sum /data/f")
	for _, suite := range qemuSuites[1:] {
		before := status(t, l)
		installQEMU(t, link, suite)
		fault(t, l, lab.RestartColod, other(before.Speaker))
		st := reprotect(t, l, before)
		if why := needsShutdown(st); why != "" {
			t.Errorf("a VM that the QEMU of %s has taken is said to need a shutdown: %s", suite, why)
		}
		for range 5 {
			must.OK(t, l.Checkpoint(t.Context()))
		}
		fault(t, l, lab.RestartColod, st.Speaker)
		if st = reprotect(t, l, st); st.Speaker == before.Speaker {
			must.OK(t, l.Operate(t.Context(), st.Speaker, "migrate", st.Pair))
			st = reprotect(t, l, st)
		}
		if st.VM.QEMU == before.VM.QEMU {
			t.Fatalf("the primary still runs in QEMU %s", st.VM.QEMU)
		}
		unbroken(t, s, "after the upgrade")
		t.Logf("the connection has moved from QEMU %s to %s", before.VM.QEMU, st.VM.QEMU)
	}
	before := status(t, l)
	fault(t, l, lab.KillQEMU, before.Speaker)
	reprotect(t, l, before)
	unbroken(t, s, "after a takeover")
	finished(t, s)
	if now := inVM(t, l, "echo 3 >/proc/sys/vm/drop_caches; sha256sum /data/f"); now != sum {
		t.Errorf("the file was %q, and is %q", sum, now)
	}
}

// TestQEMUThatNeedsAShutdown: QEMU 11.1 cannot take a VM that has booted in 10.0.13. The status
// says so while the VM is still protected. An administrator who goes on anyway is told the
// versions, and the advice cures it.
func TestQEMUThatNeedsAShutdown(t *testing.T) {
	beside(t)
	l, link := upWithQEMU(t, "wide", qemuSuites[1])
	before := status(t, l)
	installQEMU(t, link, qemuSuites[2])
	st := awaitPrimaryStatus(t, l, "warning", func(st *lab.Status) bool { return needsShutdown(st) != "" })
	if t.Log(needsShutdown(st)); st.Generation != before.Generation || !replicating(st) {
		t.Errorf("the warning came too late: %+v", st)
	}
	fault(t, l, lab.RestartColod, other(st.Speaker))
	st = awaitPrimaryStatus(t, l, "end of the attempts", func(st *lab.Status) bool {
		return strings.Contains(st.Reason, "cannot take the VM from QEMU "+before.VM.QEMU)
	})
	t.Log(st.Reason)
	must.OK(t, l.AwaitVM(t.Context()))
	must.OK(t, l.Operate(t.Context(), st.Speaker, "shutdown", st.Pair))
	must.OK(t, l.Operate(t.Context(), st.Speaker, "start", st.Pair))
	if st = reprotect(t, l, st); needsShutdown(st) != "" || st.VM.QEMU == before.VM.QEMU {
		t.Errorf("after a shutdown: %+v", st)
	}
}

// TestReboots reboots a VM that has been through a takeover and a switchover, from inside and by
// its reset button, on each QEMU. It never gets another secondary, and the last one can take over.
func TestReboots(t *testing.T) {
	beside(t)
	for _, suite := range qemuSuites {
		t.Run(suite, func(t *testing.T) {
			l := up(t, "reboots", lab.Options{QEMU: unpackQEMU(t, suite), Accel: "tcg", Memory: "1G", Disk: "256M", Defaults: true})
			const use = "dd if=/dev/urandom of=/data/f bs=1M count=4 conv=fsync 2>/dev/null; cat /proc/sys/kernel/random/boot_id"
			boot, st := inVM(t, l, use), status(t, l)
			fault(t, l, lab.KillQEMU, st.Speaker)
			st = reprotect(t, l, st)
			must.OK(t, l.Operate(t.Context(), st.Speaker, "migrate", st.Pair))
			st = reprotect(t, l, st)
			for i := range rounds(2, 20) {
				start, resets := time.Now(), countResets(t, l, st.Speaker)
				if i%2 == 0 {
					inVM(t, l, "(sleep 1; reboot -f) >/dev/null 2>&1 &")
				} else {
					must.OK(t, l.Operate(t.Context(), st.Speaker, "reset", st.Pair))
				}
				awaitPrimaryStatus(t, l, "reboot", func(now *lab.Status) bool {
					return now.Generation != st.Generation || countResets(t, l, st.Speaker) > resets
				})
				must.OK(t, l.AwaitVM(t.Context()))
				was := boot
				if boot = inVM(t, l, use); boot == was {
					t.Fatalf("reboot %d has not happened", i+1)
				}
				if now := status(t, l); now.Generation != st.Generation || !replicating(now) {
					t.Fatalf("reboot %d has cost the protection: %s\n%s", i+1, now.Reason, l.Logs(60))
				}
				t.Logf("QEMU %s, reboot %d: protected throughout, %.0f s", st.VM.QEMU, i+1, time.Since(start).Seconds())
			}
			s := begin(t, l, working, client.Load{Kind: client.Echo, Rate: 4 << 10, Name: "echo"})
			fault(t, l, lab.KillQEMU, st.Speaker)
			awaitPrimary(t, l, st)
			unbroken(t, s, "after a takeover")
			finished(t, s)
		})
	}
}

// countResets is the number of checkpoints that a host has taken because its VM was reset.
func countResets(t *testing.T, l *lab.Lab, host string) uint64 {
	t.Helper()
	st, err := l.HostStatus(t.Context(), host)
	must.OK(t, err)
	return st.Checkpoints.Reasons["reset"]
}
