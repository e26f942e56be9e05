package e2e

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/qmp"
	"colod/qmp/disk"
)

// TestDiskResize: an administrator writes larger disks into the configuration of both hosts and
// restarts colod there, one host after the other. The VM runs on, has the larger disks, and is
// protected with them. The file of one host also says more memory. The VM has that memory from its
// next start there on, and on the other host as well.
func TestDiskResize(t *testing.T) {
	beside(t)
	l := up(t, "resize", lab.Options{Disk: "64M", MoreDisks: []lab.Disk{{Size: "32M", Kind: "replicated"}}})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	has := func(sectors ...int) {
		t.Helper()
		want := fmt.Sprintf("%d\n%d\n", sectors[0], sectors[1])
		if got := inVM(t, l, "cat /sys/block/vda/size /sys/block/vdb/size"); got != want {
			t.Fatalf("the guest's disks have %q sectors, want %q", got, want)
		}
	}
	says := func(host, text string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := l.Events(ctx, host, func(e api.Event) bool { return !strings.Contains(e.Reason, text) }); err != nil {
			t.Errorf("node %s does not say %q: %v", host, text, err)
		}
	}
	larger := func(when string, want bool) {
		t.Helper()
		var kib int
		if _, err := fmt.Sscan(inVM(t, l, "awk '/MemTotal/ {print $2}' /proc/meminfo"), &kib); err != nil || kib > 256<<10 != want {
			t.Fatalf("%s: the guest has %d KiB of memory, more than 256 MiB is %v; %v", when, kib, want, err)
		}
	}
	const write = "exec 2> /dev/null; dd if=/dev/urandom of=/tmp/r bs=1M count=1 && dd if=/tmp/r of=/dev/vdb bs=1M seek=%d && sync && md5sum < /tmp/r"
	const read = "exec 2> /dev/null; echo 3 > /proc/sys/vm/drop_caches; dd if=/dev/vdb bs=1M skip=%d count=1 | md5sum"
	old := inVM(t, l, fmt.Sprintf(write, 31))
	has(64<<11, 32<<11)
	before := status(t, l)
	first := other(before.Speaker)
	for _, host := range []string{first, before.Speaker} {
		if err := l.ResizeDisks(host, "96M", "80M"); err != nil {
			t.Fatal(err)
		}
		if host == first {
			if err := l.ResizeVM(host, "320M"); err != nil {
				t.Fatal(err)
			}
		}
		was := status(t, l)
		fault(t, l, lab.RestartColod, host)
		awaitPrimary(t, l, was) // a restart is noticed a moment later
		if err := l.AwaitState(t.Context(), "protected"); err != nil {
			t.Fatal(err)
		}
		if host != before.Speaker { // one host alone does not decide
			has(64<<11, 32<<11)
			says(host, "disk 1 keeps 32M until the configurations of both hosts say 80M")
		}
	}
	says(before.Speaker, "disk 1 of the running guest was enlarged from 32M to 80M")
	has(96<<11, 80<<11)
	grown := inVM(t, l, fmt.Sprintf(write, 79))
	if err := l.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	before = status(t, l)
	fault(t, l, lab.KillQEMU, before.Speaker)
	awaitPrimary(t, l, before)
	has(96<<11, 80<<11)
	for at, want := range map[int]string{31: old, 79: grown} {
		if got := inVM(t, l, fmt.Sprintf(read, at)); got != want {
			t.Errorf("the guest reads %s at %d MiB, want %s", got, at, want)
		}
	}

	larger("it runs on", false)
	for _, what := range []string{"shutdown", "start"} {
		if err := l.Operate(t.Context(), first, what, before.Pair); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.AwaitVM(t.Context()); err != nil {
		t.Fatal(err)
	}
	again(t, l)
	larger("started again", true)
	says(before.Speaker, "the VM has 320M of memory, and keeps this when host "+before.Speaker+" starts it, although the configuration there says 256M")
	before = status(t, l)
	fault(t, l, lab.KillQEMU, before.Speaker)
	awaitPrimary(t, l, before)
	larger("taken over", true)
}

// TestDiskResizeAlone: the other host is switched off, and an administrator enlarges the disk of
// the running VM all the same. When the host is back with the same configuration, the VM is
// protected again. Then colod is killed while it enlarges a disk.
func TestDiskResizeAlone(t *testing.T) {
	beside(t)
	l := up(t, "alone", lab.Options{Disk: "64M", NoRestart: true})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	before := status(t, l)
	here, away := before.Speaker, other(before.Speaker)
	resize := func() error { return l.Operate(t.Context(), here, "disk", "resize", before.Pair) }
	if err := l.ResizeDisks(here, "96M"); err != nil {
		t.Fatal(err)
	}
	fault(t, l, lab.RestartColod, here)
	awaitPrimary(t, l, before) // a restart is noticed a moment later
	if err := l.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	if err := resize(); err == nil || !strings.Contains(err.Error(), "grow as soon as both hosts have the new size") {
		t.Errorf("a protected guest's disk: %v", err)
	}
	fault(t, l, lab.KillHost, away)
	if err := l.AwaitState(t.Context(), "solo"); err != nil {
		t.Fatal(err)
	}
	if err := l.ResizeDisks(here, "128M"); err != nil {
		t.Fatal(err)
	}
	fault(t, l, lab.RestartColod, here)
	if err := l.AwaitState(t.Context(), "solo"); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second time there is nothing to do
		if err := resize(); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := inVM(t, l, "cat /sys/block/vda/size"), fmt.Sprintln(128<<11); got != want {
		t.Fatalf("the guest's disk has %q sectors, want %q", got, want)
	}
	if err := l.ResizeDisks(away, "128M"); err != nil {
		t.Fatal(err)
	}
	fault(t, l, lab.Heal, away)
	if err := l.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	resizeInterrupted(t, l, here, away)
}

// resizeInterrupted: colod is killed while it has the VM paused to enlarge a disk. The next colod
// lets the VM run, with its disk, and protects it.
func resizeInterrupted(t *testing.T, l *lab.Lab, here, away string) {
	fault(t, l, lab.KillHost, away)
	if err := l.AwaitState(t.Context(), "solo"); err != nil {
		t.Fatal(err)
	}
	fault(t, l, lab.KillColod, here)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	vms, err := filepath.Glob(filepath.Join(filepath.Dir(l.Socket(here)), "vm", "*", qmp.FileRegistry))
	if err != nil || len(vms) != 1 {
		t.Fatalf("the guest's VM is not found: %q, %v", vms, err)
	}
	m, err := qmp.Dial(ctx, qmp.Socket(filepath.Dir(vms[0]), qmp.FileQMP), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	layout := &disk.Layout{Dir: t.TempDir(), Disks: []disk.Disk{{Path: l.DiskImage(here), Format: disk.Raw, Size: 160 << 20, Kind: disk.Replicated}}}
	if _, err := layout.Enlarge(ctx, untilPaused{m, new(bool)}, layout.Configured(), func() {}); !errors.Is(err, errKilled) {
		t.Fatalf("it was not interrupted: %v", err)
	}
	var on string
	if err := m.Run(ctx, "qom-get", map[string]string{"path": "/machine/peripheral/disk0", "property": "drive"}, &on); err != nil || on == disk.Name(0) {
		t.Fatalf("the guest has its disk, %q: this shows nothing; %v", on, err)
	}
	m.Close()

	for _, host := range []string{lab.HostA, lab.HostB} {
		fault(t, l, lab.Heal, host)
	}
	if err := l.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	inVM(t, l, "echo 3 > /proc/sys/vm/drop_caches && dd if=/dev/vda of=/dev/null bs=1M && date > /data/after && sync")
}

// untilPaused is a monitor of a colod that dies after it has moved the paused VM off its disk.
type untilPaused struct {
	disk.QMP
	moved *bool
}

var errKilled = errors.New("killed")

func (u untilPaused) Run(ctx context.Context, command string, args, result any) error {
	if *u.moved {
		return errKilled
	}
	*u.moved = command == "qom-set"
	return u.QMP.Run(ctx, command, args, result)
}
