package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
	"colod/internal/test/must"
	"colod/qmp/disk"
)

// savedHost is a host with the image of a VM, and nothing else.
func savedHost(t *testing.T, name string) *Disks {
	t.Helper()
	dir := t.TempDir()
	image := filepath.Join(dir, "image")
	if err := os.WriteFile(image, bytes.Repeat([]byte{1}, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	k := newTestPair().disks(t, &disk.Layout{
		Dir: filepath.Join(dir, "state"), Disks: []disk.Disk{{Path: image, Format: disk.Raw, Size: 1 << 20, Kind: disk.Replicated}},
	})
	k.Host, k.Book.Host = name, name
	return k
}

func askHost(t *testing.T, from, to *Disks, req savedRequest) (*savedAnswer, error) {
	t.Helper()
	here, there := net.Pipe()
	other, end := newSession("s", from.Host)
	defer end()
	done := make(chan struct{})
	go func() { defer close(done); _ = to.answerSaved(t.Context(), there, other) }()
	answer, err := from.talkSaved(here, to.Host, req, func(api.SnapshotProgress) {})
	here.Close()
	<-done
	return answer, err
}

// TestReplacedDisksStay: after a rollback, the other host keeps the replaced disks until it has the
// snapshot that they have become.
func TestReplacedDisksStay(t *testing.T) {
	a := savedHost(t, "a")
	b, image := receiveRollback(t)
	if list, err := askHost(t, a, b, savedRequest{Op: "list"}); err != nil || !list.Former {
		t.Errorf("%+v, %v", list, err)
	}
	huge := disk.Saved{Format: 1, ID: "1", Name: "huge", Disks: []disk.SavedDisk{{Format: disk.Raw, Size: 1 << 60, Bytes: 1 << 60}}}
	if _, err := askHost(t, a, b, savedRequest{Op: "put", Saved: &huge}); err == nil {
		t.Error("a snapshot without room is accepted")
	}
	if _, err := os.Stat(image + ".former"); err != nil {
		t.Errorf("before the snapshot has arrived: %v", err)
	}
	if _, err := askHost(t, a, b, savedRequest{Op: "same"}); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(image + ".former"); !errors.Is(err, fs.ErrNotExist) || b.Book.ListKept() != nil {
		t.Errorf("when both nodes have the same snapshots: %v, %+v", err, b.Book.ListKept())
	}
}

// The primary's host is lost before it has sent the snapshot of the replaced disks.
func TestTakeoverKeepsReplacedDisks(t *testing.T) {
	b, image := receiveRollback(t)
	b.endLease = func() {} // so that no lease is begun
	b.Moved(newTestPair().machine, pair.Unprotected)
	if kept := b.Book.ListKept(); len(kept) != 1 || kept[0].Path != image+".undamaged" || !strings.Contains(kept[0].Reason, "before a rollback") {
		t.Errorf("kept: %+v", kept)
	}
}

// receiveRollback returns a host that has got the disks of a rollback, and no snapshot yet.
func receiveRollback(t *testing.T) (b *Disks, image string) {
	b = savedHost(t, "b")
	image = b.layout.Disks[0].Path
	b.Opened()
	b.Left()
	b.Session = func() *Session {
		return &Session{With: "a", Source: &identity.Report{Floor: 1, Images: new(identity.Images)}}
	}
	if err := errors.Join(b.BeforeLaunch(platform.Turn{}, true, true, false), os.WriteFile(image, []byte("a copy"), 0o600)); err != nil {
		t.Fatal(err)
	}
	err := talkWith(t, b, "s", func(a *talker) {
		a.keep = true
		err := a.listen()
		if err == nil {
			_, err = a.begin(func(string) (bool, error) { return false, nil })
		}
		if err := errors.Join(err, a.equal()); err != nil {
			t.Error(err)
		}
	})
	if _, left := os.Stat(image + ".former"); left != nil || err != nil || b.layout.Usable() != nil {
		t.Errorf("after the copy: %v, %v, usable %v", left, err, b.layout.Usable())
	}
	return b, image
}

// TestSnapshotsTravel: the primary's host gives the other one a snapshot, gets one from it, and has
// it delete one. What cannot be taken is refused with the reason, and leaves nothing.
func TestSnapshotsTravel(t *testing.T) {
	a, b := savedHost(t, "a"), savedHost(t, "b")
	s := disk.Saved{Format: 1, ID: "1", Name: "old", Time: time.Now()}
	s.Disks = []disk.SavedDisk{{Format: disk.Raw, Size: 1 << 20, Bytes: 1 << 20}}
	if err := a.layout.MayReceive(&s); err != nil {
		t.Fatal(err)
	}
	f, err := a.layout.Receiving(&s, &s.Disks[0])
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("content"), 1<<20-7); err != nil {
		t.Fatal(err)
	}
	f.Close()
	if err := a.layout.Keep(&s); err != nil {
		t.Fatal(err)
	}
	ask := func(from, to *Disks, req savedRequest) (*savedAnswer, error) { return askHost(t, from, to, req) }
	has := func(k *Disks, want bool) {
		t.Helper()
		found, err := k.layout.Find("old")
		if !want {
			if err == nil {
				t.Errorf("node %s has the snapshot", k.Host)
			}
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		files, err := k.layout.SavedFiles(found)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(files[0]); err != nil || len(got) != 1<<20 || !bytes.HasSuffix(got, []byte("\x00content")) {
			t.Errorf("node %s has other content: %d bytes, %v", k.Host, len(got), err)
		}
	}
	if _, err := ask(a, b, savedRequest{Op: "put", Saved: &s}); err != nil {
		t.Fatal(err)
	}
	has(b, true)
	if l, err := ask(a, b, savedRequest{Op: "list"}); err != nil || len(l.All) != 1 || l.All[0].ID != "1" || l.All[0].Nodes[0] != "a" {
		t.Errorf("list: %+v, %v", l, err)
	}
	second := s
	second.ID = "2"
	if _, err := ask(a, b, savedRequest{Op: "put", Saved: &second}); err == nil || !strings.Contains(err.Error(), "another snapshot old") {
		t.Errorf("another snapshot of the same name: %v", err)
	}
	if _, err := ask(a, b, savedRequest{Op: "delete", Saved: &s}); err != nil {
		t.Fatal(err)
	}
	has(b, false)
	// the host that has it back is b
	if _, err := ask(b, a, savedRequest{Op: "get", Saved: &s}); err != nil {
		t.Fatal(err)
	}
	has(b, true)
	away := &disk.Saved{Format: 1, ID: "../1", Name: "old"}
	for _, bad := range []savedRequest{{Op: "get"}, {Op: "steal", Saved: &s}, {Op: "get", Saved: away}} {
		if _, err := ask(b, a, bad); err == nil {
			t.Errorf("%+v is answered", bad)
		}
	}
}

// Host b was replaced or was away, and the hosts have not compared their snapshots since. colod
// host remove relies on this list.
func TestListAsksANewSecondary(t *testing.T) {
	a, b := savedHost(t, "a"), savedHost(t, "b")
	keep := func(k *Disks, number int64, name, other string) {
		s := disk.Saved{Format: 1, ID: fmt.Sprint(number), Name: name, Time: time.Unix(number, 0), Nodes: []string{other}}
		s.Disks = []disk.SavedDisk{{Format: disk.Raw, Size: 1 << 20, Bytes: 1 << 20}}
		must.OK(t, k.layout.MayReceive(&s))
		f, err := k.layout.Receiving(&s, &s.Disks[0])
		must.OK(t, err)
		must.OK(t, errors.Join(f.Truncate(1<<20), f.Close(), k.layout.Keep(&s)))
	}
	keep(b, 1, "theirs", "a")
	keep(a, 2, "ours", "b")
	keep(a, 3, "both", "b")
	keep(b, 3, "both", "a")
	keep(b, 4, "ours", "a") // another snapshot with that name
	s, end := newSession("s", "b")
	defer end()
	s.Dial = func(ctx context.Context) (net.Conn, error) {
		here, there := net.Pipe()
		go func() { _ = b.Serve(ctx, there, s) }() // a failure shows in the list
		return here, nil
	}
	a.Session = func() *Session { return s }
	r := &Requests{Disks: a}
	r.Where = func() (pair.State, pair.Role, string) { return pair.Protected, pair.Primary, "" }
	r.Record = func() witness.Record { return witness.Record{Generation: 1, Primary: "a", Secondary: "b"} }
	all, err := r.Snapshots()
	must.OK(t, err)
	got := ""
	for _, s := range all {
		got += fmt.Sprint(s.Name, s.Nodes)
	}
	if want := "theirs[b]ours[a]both[a b]ours[b]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	s.Dial = func(context.Context) (net.Conn, error) { return nil, net.ErrClosed }
	if _, err := r.listUnshared(s, nil); err == nil {
		t.Error("a host that does not answer counts as one without snapshots")
	}
}
