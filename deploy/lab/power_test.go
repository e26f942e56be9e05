package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"colod/deploy/lab/volume"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestCutPower: a cut keeps what was synced, loses the rest and changes the boot ID. Down frees the
// loop devices, also without the lab's state and while a process of the host has a file open.
func TestCutPower(t *testing.T) {
	need.Root(t)
	ctx := t.Context()
	l, err := newLab(fmt.Sprintf("t%s-cut", strconv.FormatInt(int64(os.Getpid()), 36)), nil)
	must.OK(t, err)
	opt := Options{Bare: true, FileSystems: volume.Kinds}
	must.OK(t, opt.complete())
	must.OK(t, l.claim(opt))
	t.Cleanup(func() { _ = Down(context.Background(), l.Name) })
	must.OK(t, l.makeVolumes(ctx))
	must.OK(t, l.createNetwork(ctx))
	for _, host := range l.Hosts() {
		shell := func(script string) string {
			cmd := l.Command(ctx, host, l.withBootID(host, []string{"sh", "-c", "cd " + l.storageDir(host) + " && " + script})...)
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v: %s", script, err, out)
			}
			return string(out)
		}
		inner := volume.Volume{File: l.volume(host).File, Dir: filepath.Join(l.storageDir(host), "inner")}
		must.OK(t, os.Mkdir(inner.Dir, 0o700))
		if err := inner.Cut(); err == nil {
			t.Fatal("a file system was shut down through a directory that is no mount point")
		}
		before := shell("echo old > file && sync file . && echo new | dd of=file conv=notrunc status=none && cat " + bootIDPath)
		_, err := l.Fault(ctx, CutPower, host)
		must.OK(t, err)
		if got := shell("cat file"); got != "old\n" {
			t.Errorf("node %s has %q after the cut, want what was synced", host, got)
		}
		if after := shell("cat " + bootIDPath); after == before || len(after) != 37 {
			t.Errorf("boot ID of node %s: %q after %q", host, after, before)
		}
		shell("sleep 100 < file > /dev/null 2>&1 &")
	}
	if left := strings.Join(Leaks(l.Name), "\n"); strings.Count(left, "loop device") != 2 {
		t.Errorf("the lab's loop devices are not found:\n%s", left)
	}
	must.OK(t, os.WriteFile(l.stateFile(), nil, 0o644))
	must.OK(t, Down(ctx, l.Name))
}
