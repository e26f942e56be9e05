package e2e

import (
	"bufio"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestRestore: the commands of the manual on a running VM. A damaged backup changes nothing. A
// good one is restored from the secondary's host, and when both hosts have lost their images. In
// full, the command is interrupted, and the power of both hosts is cut before and after the
// exchange.
func TestRestore(t *testing.T) {
	beside(t)
	l := up(t, "restore", lab.Options{Disk: "64M", FileSystems: []string{"ext4", "xfs"}})
	defer func() {
		if t.Failed() {
			t.Logf("logs of the nodes:\n%s", l.Logs(80))
		}
	}()
	both := []string{lab.HostA, lab.HostB}
	run := func(host string, args ...string) (string, error) {
		t.Helper()
		out, said, err := colod(t, append(args, "--socket", l.Socket(host))...)
		if err != nil {
			out += said
		}
		return out, err
	}
	works := func(host string, args ...string) string {
		t.Helper()
		out, err := run(host, args...)
		if err != nil {
			t.Fatalf("colod %q: %v: %s", args, err, out)
		}
		return out
	}
	write := func(day string) { t.Helper(); inVM(t, l, "yes "+day+" | head -c 300000 > /data/day && sync") }
	day := func() string {
		t.Helper()
		must.OK(t, l.AwaitVM(t.Context()))
		awaitRoles(t, l, "", "")
		return strings.TrimSpace(inVM(t, l, "head -n 30000 /data/day | uniq"))
	}
	dir := t.TempDir()
	write("monday")
	if out, err := run(lab.HostB, "backup", "--all", filepath.Join(dir, "unmounted"), "--keep", "1"); err == nil {
		t.Fatalf("a backup into a missing directory: %s", out)
	}
	if out := works(lab.HostB, "status"); !strings.Contains(out, "backup failed") {
		t.Errorf("the status does not show the failure:\n%s", out)
	}
	works(lab.HostB, "backup", "--all", dir, "--keep", "1")
	works(lab.HostA, "backup", "guest", dir, "--keep", "1")
	images, _ := filepath.Glob(filepath.Join(dir, "guest", "*", "*"))
	if len(images) != 1 {
		t.Fatalf("one backup is to be kept: %q", images)
	}
	write("tuesday")

	cut := filepath.Join(dir, "cut.qcow2")
	whole := readFile(images[0])
	must.OK(t, os.WriteFile(cut, []byte(whole[:len(whole)-100000]), 0o600))
	if out, err := run(lab.HostA, "restore", "guest", cut, "--yes"); err == nil || !strings.Contains(out, "nothing was changed") {
		t.Fatalf("a backup that was cut off: %v: %s", err, out)
	}
	if out := works(lab.HostA, "restore", "guest", dir, "--check"); !strings.Contains(out, "checksum correct") {
		t.Errorf("the check says:\n%s", out)
	}
	if got := day(); got != "tuesday" {
		t.Fatalf("after a refusal and a check the guest has %q", got)
	}

	var result struct{ Replaced api.Snapshot }
	must.OK(t, json.Unmarshal([]byte(works(other(status(t, l).Speaker), "restore", "guest", dir, "--yes", "--json")), &result))
	if got := day(); got != "monday" {
		t.Fatalf("after the restore the guest has %q", got)
	}
	if len(result.Replaced.Nodes) != 2 || !strings.HasPrefix(fileOn(t, result.Replaced.Disks[0].Path, "/day"), "tuesday") {
		t.Errorf("the replaced disk is not kept on both nodes: %+v", result.Replaced)
	}
	typed(t, l, lab.HostA, "disk verify", "are equal")
	keptImages := func(host string) []string {
		kept, _ := filepath.Glob(l.DiskImage(host) + ".undamaged*")
		return kept
	}
	if kept := append(keptImages(lab.HostA), keptImages(lab.HostB)...); len(kept) > 0 {
		t.Errorf("a restore has cast doubt on the images: %q", kept)
	}

	// The primary loses its image while the VM is shut down. The other host's image is newer than
	// the backup.
	write("wednesday")
	primary := status(t, l).Speaker
	works(primary, "shutdown", "guest")
	must.OK(t, os.Remove(l.DiskImage(primary)))
	works(primary, "restore", "guest", dir, "--yes")
	if got := day(); got != "monday" {
		t.Fatalf("after the restore of a lost image the guest has %q", got)
	}
	must.Come(t, "the other node's former image", func() bool { return len(keptImages(other(primary))) == 1 })
	if !strings.HasPrefix(fileOn(t, keptImages(other(primary))[0], "/day"), "wednesday") {
		t.Error("the other node has not kept the only copy of the replaced disk")
	}

	var steps []string
	if long {
		steps = []string{"sending", "shutting the VM down", "starting the VM"}
	}
	for i, step := range steps {
		power := i > 0
		write("friday")
		cmd := exec.CommandContext(t.Context(), program, "restore", "guest", dir, "--yes", "--socket", l.Socket(status(t, l).Speaker))
		said, err := cmd.StderrPipe()
		must.OK(t, err)
		must.OK(t, cmd.Start())
		reached := false
		for lines := bufio.NewScanner(said); !reached && lines.Scan(); {
			reached = strings.Contains(lines.Text(), step)
		}
		if !reached {
			t.Fatalf("the restore has ended before %q: %v", step, cmd.Wait())
		}
		for _, kind := range []string{lab.CutPower, lab.Heal} {
			for _, host := range both {
				if power {
					fault(t, l, kind, host)
				}
			}
		}
		_ = cmd.Process.Signal(syscall.SIGINT)
		_ = cmd.Wait() // it may have been complete
		got := day()
		t.Logf("%q, power cut %v: %s", step, power, got)
		if got != "monday" && (got != "friday" || i == 2) {
			t.Fatalf("interrupted at %q, power cut %v: the guest has %q", step, power, got)
		}
		typed(t, l, lab.HostA, "disk verify", "are equal")
	}

	write("sunday")
	for _, host := range both {
		fault(t, l, lab.CutPower, host)
	}
	for _, host := range both {
		must.OK(t, os.Remove(l.DiskImage(host)))
	}
	for _, host := range both {
		fault(t, l, lab.Heal, host)
	}
	must.Come(t, "a node that misses the image", func() bool {
		a, _ := run(lab.HostA, "status")
		b, _ := run(lab.HostB, "status") // it may have taken over between the two cuts
		if !strings.Contains(a+b, "does not exist") {
			return false
		}
		_, err := run(lab.HostA, "restore", "guest", dir, "--check")
		return err == nil
	})
	works(lab.HostA, "restore", "guest", dir, "--yes")
	if got := day(); got != "monday" {
		t.Errorf("after the loss of both images and a restore the guest has %q", got)
	}
}
