package e2e

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestDiskVerify: somebody changes a byte of the secondary's image behind colod's back, while the
// VM writes to its disks all the time. The comparison finds that byte and nothing else, the
// VM is not moved to the damaged disk, and the repair copies it again. Then the VM moves, and
// both hosts have equal images.
func TestDiskVerify(t *testing.T) {
	beside(t)
	l := up(t, "verify", lab.Options{Disk: "64M", MoreDisks: []lab.Disk{{Size: "32M", Kind: "replicated"}}, Timeout: 10 * time.Second})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(80))
		}
	})
	before := status(t, l)
	primary, secondary := before.Speaker, other(before.Speaker)
	verify := func(host string) (v api.DisksVerified) {
		t.Helper()
		out, errs, _ := colod(t, "disk", "verify", "--json", "--socket", l.Socket(host))
		if err := json.Unmarshal([]byte(out), &v); err != nil {
			t.Fatalf("disk verify on node %s: %v: %s%s", host, err, out, errs)
		}
		return v
	}
	sum := inVM(t, l, "head -c 1048576 /dev/urandom > /tmp/r; dd if=/tmp/r of=/dev/vdb bs=64k seek=160 2> /tmp/err || cat /tmp/err; sync; md5sum < /tmp/r")
	inVM(t, l, "(n=0; while ! [ -e /tmp/enough ]; do n=$(((n + 7) % 64)); dd if=/dev/urandom of=/dev/vdb bs=64k count=16 seek=$n; sync; done; rm /tmp/enough) < /dev/null > /dev/null 2>&1 &")
	if !strings.HasSuffix(sum, "  -\n") || strings.Count(sum, "\n") != 1 {
		t.Fatalf("the guest cannot write: %s", sum)
	}
	if v := verify(primary); !v.Equal || v.Compared != 96<<20 || v.Primary != primary || v.Secondary != secondary {
		t.Errorf("equal disks: %+v", v)
	}
	backUpWhileComparing(t, l, primary)

	damage(t, l.MoreImage(secondary, 0))
	v := verify(secondary) // which passes the request on
	if want := (api.DiskPart{Disk: 1, Offset: damaged &^ 0xffff, Length: 64 << 10}); v.Equal || v.Differs != 64<<10 || len(v.Parts) != 1 || v.Parts[0] != want {
		t.Errorf("a damaged disk: %+v, want %+v", v, want)
	}
	if d := status(t, l).Disks; d == nil || !strings.Contains(d.Damaged, "disk repair") {
		t.Errorf("the status says of the damage: %+v", d)
	}
	if _, errs, err := colod(t, "migrate", "guest", "--socket", l.Socket(secondary)); err == nil || !strings.Contains(errs, "damaged") {
		t.Errorf("a switchover to the damaged disk: %v: %s", err, errs)
	}

	if out, errs, err := colod(t, "disk", "repair", "--socket", l.Socket(primary)); err != nil {
		t.Fatalf("repair: %v: %s%s", err, out, errs)
	}
	if err := os.Remove(l.MoreImage(secondary, 0) + ".undamaged"); err != nil {
		t.Errorf("the replaced image was not kept: %v", err)
	}
	if v := verify(primary); !v.Equal {
		t.Errorf("after the repair: %+v", v)
	}
	if out, errs, err := colod(t, "migrate", "guest", "--socket", l.Socket(primary)); err != nil {
		t.Fatalf("switchover after the repair: %v: %s%s", err, out, errs)
	}
	if err := l.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	if now := status(t, l); now.Speaker != secondary || now.Disks.Damaged != "" {
		t.Errorf("after the switchover: %s, %+v", now.Speaker, now.Disks)
	}
	got := inVM(t, l, "touch /tmp/enough; while [ -e /tmp/enough ]; do sleep 0.1; done; sync; echo 3 > /proc/sys/vm/drop_caches; dd if=/dev/vdb bs=64k skip=160 count=16 2> /dev/null | md5sum")
	if got != sum {
		t.Errorf("the guest reads %s, and wrote %s", got, sum)
	}
	if err := l.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	if a, b := readFile(l.MoreImage(primary, 0)), readFile(l.MoreImage(secondary, 0)); !bytes.Equal([]byte(a), []byte(b)) {
		t.Error("the images of the nodes differ")
	}

	// Of this damage nobody knows when the VM moves to it. It is found before the good image
	// would be overwritten.
	good := readFile(l.MoreImage(secondary, 0))
	damage(t, l.MoreImage(primary, 0))
	if out, errs, err := colod(t, "migrate", "guest", "--socket", l.Socket(primary)); err != nil {
		t.Fatalf("switchover back: %v: %s%s", err, out, errs)
	}
	if err := l.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	if kept := readFile(l.MoreImage(secondary, 0) + ".undamaged"); kept != good {
		t.Errorf("the good image was not kept: %d bytes", len(kept))
	}
	if out, errs, err := colod(t, "events", "--socket", l.Socket(primary)); err != nil || !strings.Contains(out, "the VM has moved to disks that may be damaged") {
		t.Errorf("the events say nothing of the damage: %v: %s%s", err, out, errs)
	}
}

// damaged is where damage changes a byte.
const damaged = 10<<20 + 12345

// damage changes a byte of an image behind colod's back.
func damage(t *testing.T, image string) {
	t.Helper()
	f, err := os.OpenFile(image, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, damaged); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1
	if _, err := f.WriteAt(b, damaged); err != nil {
		t.Fatal(err)
	}
}

// backUpWhileComparing lets a backup begin during a comparison, and a comparison during a backup.
// Both use QEMU's one NBD server. One checkpoint follows the other meanwhile: a backup that changed
// the block graph in one of them would block both QEMUs.
func backUpWhileComparing(t *testing.T, l *lab.Lab, primary string) {
	t.Helper()
	var checkpoints sync.WaitGroup
	var over atomic.Bool
	defer checkpoints.Wait()
	defer over.Store(true)
	checkpoints.Go(func() {
		for !over.Load() {
			if err := l.Checkpoint(t.Context()); err != nil {
				t.Errorf("a checkpoint during a backup: %v", err)
				return
			}
		}
	})
	slowVerify := exec.CommandContext(t.Context(), program, "disk", "verify", "--rate", "64k", "--socket", l.Socket(primary))
	must.OK(t, slowVerify.Start())
	must.Come(t, "the comparison", func() bool { return status(t, l).Disks.Verifying != nil })
	if out, err := backUp(t.Context(), l, primary, t.TempDir()).CombinedOutput(); err != nil {
		t.Errorf("a backup during a comparison: %v: %s", err, out)
	}
	must.OK(t, slowVerify.Process.Signal(os.Interrupt))
	_ = slowVerify.Wait()
	must.Come(t, "the end of both", func() bool { st := status(t, l); return st.Disks.Verifying == nil && st.Backup == nil })

	dir := t.TempDir()
	slowBackup := backUp(t.Context(), l, primary, dir, "--rate", "20k")
	must.OK(t, slowBackup.Start())
	must.Come(t, "the backup", func() bool { return len(filesIn(t, dir)) > 0 })
	if out, errs, err := colod(t, "disk", "verify", "--socket", l.Socket(primary)); err != nil {
		t.Errorf("a comparison during a backup: %v: %s%s", err, out, errs)
	}
	must.OK(t, slowBackup.Process.Signal(os.Interrupt))
	_ = slowBackup.Wait()
	must.Come(t, "the end of the backup", func() bool { return status(t, l).Backup == nil })
}
