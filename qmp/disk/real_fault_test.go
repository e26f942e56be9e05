package disk

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/procstat"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp"
)

// smallFS mounts a file system of a few MiB on dir. What is written to it beyond fails with ENOSPC.
func smallFS(t testing.TB, dir string, size string) {
	t.Helper()
	need.Root(t)
	must.OK(t, os.MkdirAll(dir, 0o700))
	if err := unix.Mount("colod-test", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Fatalf("mount a small file system (needs root): %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

// awaitFault returns the first fault of a kind.
func awaitFault(t testing.TB, ev *qmp.Subscription, where Where) Fault {
	t.Helper()
	limit := time.After(60 * time.Second)
	for {
		select {
		case e, ok := <-ev.C:
			if !ok {
				t.Fatal(ev.Err())
			}
			if f, ok := FaultOf(e); ok && f.Where == where {
				t.Log(f)
				return f
			}
		case <-limit:
			t.Fatalf("no fault of %s was told of", where)
		}
	}
}

// TestRealSecondaryFull: no room on the other host, for the copy, and for a write later. The VM
// keeps running, and every write that the other image lacks is reported.
func TestRealSecondaryFull(t *testing.T) {
	t.Run("copy", func(t *testing.T) {
		a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
		small := filepath.Join(b.dir, "small")
		smallFS(t, small, "8M")
		b.layout.Disks[0].Path = filepath.Join(small, "disk.raw")
		a.makeImages()
		a.launch(false)
		a.write(0, 1, "0", "16M")
		// Found out beforehand.
		err := b.layout.Check(testContext(t, 20*time.Second), true)
		if !errors.Is(err, ErrImage) || !strings.Contains(err.Error(), "its file system has") {
			t.Fatalf("check: %v", err)
		}
		t.Log(err)
		// And if it was not, the copy fails.
		b.layout.Disks[0].Size = 4 << 20
		b.makeImages()
		b.layout.Disks[0].Size = testSize
		must.OK(t, os.Truncate(b.layout.Disks[0].Path, testSize))
		x := prepareUnchecked(t, a, b)
		_, err = a.layout.Start(testContext(t, 60*time.Second), a.qemu.Monitor(), Sync{Sock: x.sock(), Session: x.session})
		if err == nil || !strings.Contains(err.Error(), "No space left on device") {
			t.Fatalf("copy: %v", err)
		}
		t.Log(err)
		x.streamP.Cut()
		must.OK(t, a.layout.Leave(testContext(t, 60*time.Second), a.qemu.Monitor()))
		a.write(0, 2, "0", "1M")
		a.reads(0, 2, "0", "1M")
	})
	for _, where := range []string{"image", "overlay"} {
		t.Run(where, func(t *testing.T) {
			a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
			small := filepath.Join(b.dir, "small")
			smallFS(t, small, "8M")
			if where == "image" {
				b.layout.Disks[0].Path = filepath.Join(small, "disk.raw")
			} else {
				b.layout.Dir = small
			}
			b.makeImages()
			a.makeImages()
			a.launch(false)
			if where == "overlay" {
				a.write(0, 9, "0", "16M") // so that there is something to keep of the time before
			}
			x := prepareUnchecked(t, a, b)
			x.copyDisks()
			x.copyVM()
			ev := a.qemu.Subscribe(0)
			defer ev.Close()
			a.write(0, 1, "0", "16M")
			select {
			case err := <-x.refused:
				if !errors.Is(err, unix.ENOSPC) {
					t.Errorf("refusal seen on the other node: %v", err)
				}
			case <-time.After(60 * time.Second):
				t.Error("the other node did not see that its image refused a write")
			}
			f := awaitFault(t, ev, Remote)
			if f.Disk != 0 || !f.Write || !strings.Contains(f.Text, "No space left") {
				t.Errorf("fault %+v", f)
			}
			x.goOn()
			a.reads(0, 1, "0", "16M")
			a.write(0, 2, "0", "1M")
			a.reads(0, 2, "0", "1M")
			b.end()
			// With room again the VM is protected again; what was written is known.
			must.OK(t, unix.Mount("colod-test", small, "tmpfs", unix.MS_REMOUNT, "size=200M"))
			protect(t, a, b)
			b.reads(0, 2, "0", "1M")
			b.reads(0, 1, "1M", "15M")
		})
	}
}

// prepareUnchecked is prepare without the look for free space.
func prepareUnchecked(t testing.TB, p, s *host) *protection {
	t.Helper()
	s.unchecked = true
	defer func() { s.unchecked = false }()
	return prepare(t, p, s)
}

// TestRealPrimaryFull: a write that the image here lacks fails in each state, although the other
// image has it.
func TestRealPrimaryFull(t *testing.T) {
	a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
	small := filepath.Join(a.dir, "small")
	smallFS(t, small, "8M")
	a.layout.Disks[0].Path = filepath.Join(small, "disk.raw")
	a.makeImages()
	a.launch(false)
	ev := a.qemu.Subscribe(0)
	defer ev.Close()
	wantFailure := func(state string) {
		t.Helper()
		if out := a.io(0, "write -P 2 1M 16M"); !strings.Contains(out, "write failed") {
			t.Errorf("%s: %s", state, out)
		}
		if f := awaitFault(t, ev, Local); f.Disk != 0 || !f.Write || !strings.Contains(f.Text, "No space left") {
			t.Errorf("%s: fault %+v", state, f)
		}
	}
	a.write(0, 9, "0", "1M")
	wantFailure("alone")
	x := prepare(t, a, b)
	x.copyDisks()
	a.io(0, "flush")
	for isVetoed := false; !isVetoed; {
		select {
		case e := <-ev.C:
			isVetoed = strings.Contains(string(e.Data), nodeVeto(0))
		case <-time.After(30 * time.Second):
			t.Fatal("the other image could confirm a flush before the first write")
		}
	}
	wantFailure("while the memory is copied")
	x.copyVM()
	wantFailure("protected")
	a.write(0, 1, "0", "1M")
	x.checkpoint()
	a.end()
	x.takeOver()
	b.reads(0, 1, "0", "1M")
	x.committed()
	b.reads(0, 1, "0", "1M")
}

// TestRealLostConnection: the NBD connection breaks while both hosts are well.
func TestRealLostConnection(t *testing.T) {
	for _, c := range []struct {
		name   string
		freeze bool
	}{{name: "broken"}, {name: "frozen with a write under way", freeze: true}} {
		t.Run(c.name, func(t *testing.T) {
			a, b := newHost(t, "a"), newHost(t, "b")
			a.makeImages()
			a.launch(false)
			x := protect(t, a, b)
			ev := a.qemu.Subscribe(0)
			defer ev.Close()
			if c.freeze {
				must.OK(t, unix.Kill(b.qemu.PID(), unix.SIGSTOP))
				line := `qemu-io -d /machine/peripheral/disk0/virtio-backend "aio_write -P 5 0 8M"`
				must.OK(t, a.qemu.Monitor().Run(testContext(t, 30*time.Second), "human-monitor-command", obj{"command-line": line}, nil))
				x.goOn()
			} else {
				x.streamS.Cut()
				select {
				case <-x.streamP.Done():
				case <-time.After(60 * time.Second):
					t.Fatal("the stream goes on")
				}
				t.Log(x.streamP.Err())
				a.write(0, 5, "0", "8M")
				awaitFault(t, ev, Remote)
				x.goOn()
			}
			a.reads(0, 5, "0", "8M")
			b.end()
			protect(t, a, b)
			b.reads(0, 5, "0", "8M")
		})
	}
}

// TestRealLostInCopy: the other host goes away while the disks are being copied.
func TestRealLostInCopy(t *testing.T) {
	a, b := newHost(t, "a"), newHost(t, "b")
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "64M")
	x := prepare(t, a, b)
	must.OK(t, b.layout.BeginCopy(x.session, "a"))
	ctx, cancel := context.WithCancel(testContext(t, 60*time.Second))
	defer cancel()
	_, err := a.layout.Start(ctx, a.qemu.Monitor(), Sync{Sock: x.sock(), Session: x.session, Progress: func(p Progress) {
		if p.Done > 0 && b.qemu != nil {
			b.end()
		}
	}})
	if err == nil {
		t.Fatal("copied to a dead VM")
	}
	t.Log(err)
	x.cut()
	must.OK(t, a.layout.Leave(testContext(t, 60*time.Second), a.qemu.Monitor()))
	a.write(0, 2, "0", "1M")
	// The other host's image is neither the old nor the new one, and is not started from.
	if err := b.tryLaunch(testContext(t, 60*time.Second), false); !errors.Is(err, ErrUnfinished) {
		t.Fatalf("start from an unfinished copy: %v", err)
	} else {
		t.Log(err)
	}
	protect(t, a, b)
	b.reads(0, 2, "0", "1M")
	b.reads(0, 1, "1M", "63M")
}

// TestRealDeadAfterTakeOver: the QEMU that took over ends too, before its overlays were committed,
// or after; a new QEMU started here has everything.
func TestRealDeadAfterTakeOver(t *testing.T) {
	for _, committed := range []bool{false, true} {
		t.Run(map[bool]string{false: "uncommitted", true: "committed"}[committed], func(t *testing.T) {
			a, b := newHost(t, "a", QCOW2, Raw), newHost(t, "b", QCOW2, Raw)
			a.makeImages()
			a.launch(false)
			a.write(0, 1, "0", "4M")
			a.write(1, 1, "0", "4M")
			x := protect(t, a, b)
			a.write(0, 2, "0", "64k") // after the checkpoint: the survivor must not have it
			b.write(0, 3, "1M", "64k")
			if !committed {
				// What the end of QEMU leaves when it comes in the same instant as the takeover:
				// overlays in use.
				x.cut()
				must.OK(t, b.layout.Promoting())
			} else {
				a.end()
				x.takeOver()
				must.OK(t, b.layout.AwaitCommit(testContext(t, 60*time.Second), b.qemu.Monitor()))
				b.write(0, 4, "2M", "64k")
				b.write(0, 5, "1M", "64k") // over what the overlay, closed by now, still holds
			}
			b.end()
			if a.qemu != nil {
				a.end()
			}
			b.launch(false)
			b.reads(0, 1, "0", "64k")
			b.reads(1, 1, "0", "4M")
			if committed {
				b.reads(0, 5, "1M", "64k")
				b.reads(0, 4, "2M", "64k")
			} else {
				b.reads(0, 3, "1M", "64k")
			}
			g, err := b.layout.Ledger()
			if err != nil || g.Promoted || g.Committing {
				t.Errorf("ledger %+v, %v", g, err)
			}
		})
	}
}

// TestCheck: each thing that is wrong with an image, with its cure.
func TestCheck(t *testing.T) {
	need.Programs(t, "qemu-img")
	ctx := testContext(t, 120*time.Second)
	a := newHost(t, "a", QCOW2)
	d := &a.layout.Disks[0]
	want := func(incoming bool, parts ...string) {
		t.Helper()
		err := a.layout.Check(ctx, incoming)
		if !errors.Is(err, ErrImage) {
			t.Errorf("check: %v, want ErrImage", err)
			return
		}
		for _, p := range parts {
			if !strings.Contains(err.Error(), p) {
				t.Errorf("error %q does not say %q", err, p)
			}
		}
		t.Log(err)
	}
	want(false, "does not exist: make it (qemu-img create -f qcow2")
	path := d.Path
	d.Path = "/nowhere/at/all.qcow2"
	want(true, "nor does its directory")
	d.Path = a.dir
	want(false, "neither a file nor a block device")
	d.Path = path
	if err := a.layout.Check(ctx, true); err != nil { // a secondary's is made
		t.Fatal(err)
	}
	d.Size *= 2
	d.Kind = Shared
	want(false, "has 67108864 bytes, the configuration says 134217728", "qemu-img resize") // other hosts have it, too
	d.Kind = Replicated
	for _, incoming := range []bool{true, false} { // one of its own grows
		d.Size += testSize
		must.OK(t, a.layout.Check(ctx, incoming))
	}
	d.Size = testSize
	want(true, "has 268435456 bytes, the configuration says 67108864: set the disk's size") // but it never shrinks
	must.OK(t, os.WriteFile(d.Path, make([]byte, testSize), 0o600))
	want(false, "is no qcow2 image: set format: raw")
	must.OK(t, os.Remove(d.Path))
	a.makeImages()
	a.launch(false)
	want(false, "is in use by another process", "lslocks")
	a.end()
	must.OK(t, a.layout.Check(ctx, false))
}

// TestCheckRawInUse: the lock of a raw image, which qemu-img does not meet.
func TestCheckRawInUse(t *testing.T) {
	need.Programs(t, "qemu-img")
	ctx := testContext(t, 120*time.Second)
	a := newHost(t, "a", Raw)
	a.makeImages()
	a.launch(false)
	if err := a.layout.Check(ctx, false); !errors.Is(err, ErrImage) || !strings.Contains(err.Error(), "is in use by another process") {
		t.Errorf("check: %v", err)
	}
	a.end()
	must.OK(t, a.layout.Check(ctx, false))
}

// serveImage puts an image in the place of a disk that stands still when the process that serves it
// does.
func serveImage(t *testing.T, d *Disk) (pid int) {
	t.Helper()
	need.Root(t)
	need.Programs(t, "qemu-storage-daemon")
	under := d.Path + ".under"
	for path, size := range map[string]int64{under: d.Size, d.Path: 0} {
		must.OK(t, os.WriteFile(path, nil, 0o600))
		must.OK(t, os.Truncate(path, size))
	}
	cmd := exec.Command("qemu-storage-daemon", "--blockdev", "driver=file,node-name=image,locking=off,filename="+under,
		"--export", "type=fuse,id=disk,node-name=image,writable=on,mountpoint="+d.Path)
	cmd.Stderr = os.Stderr
	must.OK(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		_ = unix.Unmount(d.Path, unix.MNT_DETACH)
	})
	for limit := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if st, err := os.Stat(d.Path); err == nil && st.Size() == d.Size {
			return cmd.Process.Pid
		}
		if time.Now().After(limit) {
			t.Fatal("qemu-storage-daemon does not show the image")
		}
	}
}

// TestRealStalledDisk: a disk that neither answers nor fails, of either host, keeps the primary's
// QEMU from answering when it stops the VM. The stream knows which of the two it is, and if it is
// the other host's, its end frees QEMU.
func TestRealStalledDisk(t *testing.T) {
	for _, here := range []bool{false, true} {
		t.Run(map[bool]string{false: "of the other node", true: "of this node"}[here], func(t *testing.T) {
			a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
			stalls := b
			if here {
				stalls = a
			}
			pid := serveImage(t, &stalls.layout.Disks[0])
			if !here {
				a.makeImages()
			}
			a.launch(false)
			x := prepare(t, a, b)
			x.copyDisks()
			must.OK(t, procstat.Freeze(pid))
			mend := func() { _ = unix.Kill(pid, unix.SIGCONT) }
			defer mend() // a QEMU whose disk hangs does not end
			line := `qemu-io -d /machine/peripheral/disk0/virtio-backend "aio_write -P 5 0 64k"`
			must.OK(t, a.qemu.Monitor().Run(testContext(t, 30*time.Second), "human-monitor-command", obj{"command-line": line}, nil))
			if err := a.qemu.Stop(testContext(t, 5*time.Second)); !errors.Is(err, qmp.ErrNoReply) {
				t.Errorf("the guest is stopped although a request is under way: %v", err)
			}
			n := x.streamP.Unanswered()
			time.Sleep(time.Second)
			if again := x.streamP.Unanswered(); again != n || (n == 0) != here {
				t.Errorf("the oldest request without an answer is %d, then %d", n, again)
			}
			if here {
				mend()
			} else {
				x.cut()
			}
			if s, err := a.qemu.QueryStatus(testContext(t, 60*time.Second)); err != nil || s.Running {
				t.Errorf("afterwards the VM says %+v, %v", s, err)
			}
		})
	}
}
