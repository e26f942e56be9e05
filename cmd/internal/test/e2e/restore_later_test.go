package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestRestoreAfterChanges: a VM that is shut down gets one backup. Backups and snapshots are
// restored after a disk was added. A VM that follows a deleted one neither uses nor deletes what
// that has left.
func TestRestoreAfterChanges(t *testing.T) {
	beside(t)
	l := up(t, "later", lab.Options{Disk: "64M"})
	expect := func(host string, works bool, want string, args ...string) {
		t.Helper()
		out, said, err := colod(t, append(args, "--socket", l.Socket(host))...)
		if (err == nil) != works || !strings.Contains(out+said, want) {
			t.Fatalf("colod %q: %v, want %q:\n%s%s\n%s", args, err, want, out, said, l.Logs(40))
		}
	}
	ask := func(command string) string {
		t.Helper()
		must.OK(t, l.AwaitVM(t.Context()))
		awaitRoles(t, l, "", "")
		return strings.Join(strings.Fields(inVM(t, l, command)), " ")
	}
	const a, b, read = lab.HostA, lab.HostB, "cat /data/day; head -n 1 /dev/vdb"
	nas := t.TempDir()
	ask("echo sunday > /data/day && sync")
	expect(a, true, "snapshot sunday", "snapshot", "create", "guest", "sunday")
	ask("echo monday > /data/day && sync")
	expect(a, true, "", "shutdown", "guest")
	expect(b, true, "guest-disk0.qcow2: disk 0", "backup", "--all", nas, "--keep", "1")
	expect(a, true, "has not changed since its backup", "backup", "--all", nas, "--keep", "1")
	monday, _ := filepath.Glob(filepath.Join(nas, "guest", "*"))
	expect(a, true, "", "start", "guest")
	ask("true")
	expect(a, true, "", "disk", "add", "guest", "16M", "--restart")
	ask("echo tuesday > /data/day && echo added > /dev/vdb && sync")
	expect(b, true, "disk 1 is not in the backup", "restore", "guest", nas, "--yes")
	if got := ask(read); got != "monday added" {
		t.Errorf("after the restore the disks have %q", got)
	}
	expect(a, true, "disk 1 is not in the snapshot", "snapshot", "rollback", "guest", "sunday", "--yes")
	if got := ask(read); got != "sunday added" {
		t.Errorf("after the rollback the disks have %q", got)
	}
	typed(t, l, a, "disk verify", "are equal")

	expect(a, true, "", "delete", "guest", "--keep-entry", "--yes")
	expect(a, true, "", "start", "guest", "--create")
	ask("true")
	if out, _, err := colod(t, "show", "guest", "--socket", l.Socket(a)); err != nil || !strings.Contains(out, "none recorded") {
		t.Errorf("the new VM has a backup: %v\n%s", err, out)
	}
	expect(a, false, "another VM with this name", "restore", "guest", nas, "--yes")
	expect(a, false, "--force", "snapshot", "rollback", "guest", "sunday", "--yes")
	expect(a, true, "never deletes them", "backup", "--all", nas, "--keep", "1")
	if _, err := os.Stat(filepath.Join(monday[0], "guest-disk0.qcow2")); err != nil {
		t.Errorf("the backup of the deleted VM: %v", err)
	}
}
