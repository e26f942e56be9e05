package e2e

import (
	"os"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestDiskHalfCopyIsKept: a copy to b is interrupted, and a's image is then restored from an older
// backup. What the VM wrote since is only in b's unfinished copy, so the next copy must keep
// that.
func TestDiskHalfCopyIsKept(t *testing.T) {
	beside(t)
	const a, b, marker = lab.HostA, lab.HostB, "WRITTEN-AFTER-THE-BACKUP"
	l := up(t, "halfcopy", lab.Options{Witness: "etcd", Members: 1, Disk: "32M", MoreDisks: []lab.Disk{{Size: "32M", Kind: "replicated"}}})
	awaitRoles(t, l, a, b)
	source, target := l.MoreImage(a, 0), l.MoreImage(b, 0)
	hasMarker := func(path string) bool { return strings.Contains(readFile(path), marker) }

	inVM(t, l, "echo OLD | dd of=/dev/vdb conv=fsync")
	backup := readFile(source) // the disk has no file system, so nothing else writes to it
	inVM(t, l, "echo "+marker+" | dd of=/dev/vdb conv=fsync")
	must.OK(t, l.Checkpoint(t.Context()))
	must.Come(t, "the marker on b", func() bool { return hasMarker(target) })

	fault(t, l, lab.KillHost, b)
	awaitAlone(t, l, a)
	inVM(t, l, "dd if=/dev/urandom of=/dev/vdb bs=1M seek=1 count=30 conv=fsync")
	undo, err := l.SlowWire(t.Context(), "10mbit") // the copy would take 25 s
	must.OK(t, err)
	before := readFile(target)
	fault(t, l, lab.Heal, b)
	awaitStatus(t, l, b, "a part of the copy", func(*lab.Status) bool { return readFile(target) != before })
	fault(t, l, lab.KillHost, b)
	undo()
	if g, err := ledgerOf(l, b); err != nil || g.Copying == "" || !hasMarker(target) {
		t.Fatalf("b has no unfinished copy with the marker: %+v, %v\n%s", g, err, l.Logs(40))
	}

	awaitAlone(t, l, a)
	must.OK(t, l.Operate(t.Context(), a, "shutdown", "guest", "--now"))
	must.OK(t, os.WriteFile(source, []byte(backup), 0o600))
	must.OK(t, l.Operate(t.Context(), a, "start", "guest", "--force", "--yes"))
	awaitAlone(t, l, a)
	fault(t, l, lab.Heal, b)
	awaitRoles(t, l, a, b)

	if hasMarker(source) || hasMarker(target) {
		t.Error("the VM's disk is not that of the backup")
	}
	kept := awaitStatus(t, l, b, "its disks", func(st *lab.Status) bool { return st.Disks != nil }).Disks.Kept
	if !slices.ContainsFunc(kept, func(k api.KeptImage) bool { return hasMarker(k.Path) && strings.Contains(k.Reason, "unfinished copy") }) {
		t.Fatalf("the marker is in no unfinished copy that b has kept: %+v\n%s", kept, l.Logs(40))
	}
	t.Logf("b has kept %+v", kept)
}
