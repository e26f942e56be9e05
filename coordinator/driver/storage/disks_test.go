package storage

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/qmp/disk"
)

// talk lets the function say talk to a host whose images are described by layout, in the session of
// that name, and returns what that host's side ended with.
func talk(t *testing.T, l *disk.Layout, name string, say func(*talker)) error {
	t.Helper()
	return talkWith(t, newTestPair().disks(t, l), name, say)
}

func talkWith(t *testing.T, k *Disks, name string, say func(*talker)) error {
	t.Helper()
	a, b := net.Pipe()
	s, end := newSession(name, "a")
	defer end()
	done := make(chan error, 1)
	go func() { done <- k.answer(t.Context(), b, s) }()
	primary := newTalker(a, s)
	say(primary)
	primary.close()
	select {
	case err := <-done:
		return err
	case <-time.After(60 * time.Second):
		t.Fatal("the other side waits for ever")
		return nil
	}
}

// TestDiskTalk: what two hosts say of their images, and what is remembered of it.
func TestDiskTalk(t *testing.T) {
	p := &config.Pair{Name: "g", Disks: []config.Disk{{Path: "/i/a", Format: "raw", Size: 1 << 30, Kind: "replicated"}}}
	l := machine.Disks(p, t.TempDir())
	base := func() string {
		t.Helper()
		o, err := l.Offer()
		if err != nil {
			t.Fatal(err)
		}
		return o.Base
	}
	knows := func(want string, answer bool) func(string) (bool, error) {
		return func(b string) (bool, error) {
			if b != want {
				t.Errorf("offered %q, want %q", b, want)
			}
			return answer, nil
		}
	}
	whole := func(offered string, known bool) func(*talker) {
		return func(d *talker) {
			if err := d.listen(); err != nil {
				t.Error(err)
			}
			since, err := d.begin(knows(offered, known))
			if err != nil || (since != "") != known || d.offer.Digests != disk.Digests {
				t.Errorf("begin: %q, %v, offer %+v", since, err, d.offer)
			}
			if base() != "" {
				t.Error("images that are being overwritten are offered")
			}
			if err := d.equal(); err != nil {
				t.Error(err)
			}
		}
	}
	if err := talk(t, l, "s1", whole("", false)); err != nil || base() != "s1" {
		t.Errorf("%v, base %q", err, base())
	}
	if err := talk(t, l, "s2", whole("s1", true)); err != nil || base() != "s2" {
		t.Errorf("%v, base %q", err, base())
	}
	// Broken off before anything was copied: the images are what they were.
	if err := talk(t, l, "s3", func(d *talker) { d.receive(time.Minute) }); err == nil || base() != "s2" {
		t.Errorf("%v, base %q", err, base())
	}
	for _, words := range [][]word{{{}}, {{Equal: true}}} {
		err := talk(t, l, "s3", func(d *talker) {
			d.receive(time.Minute)
			for _, w := range words {
				d.send(w)
			}
			if _, err := d.receive(time.Minute); err == nil || !strings.Contains(err.Error(), "unexpected message") {
				t.Errorf("answer to %+v: %v", words, err)
			}
		})
		if err == nil || base() != "s2" {
			t.Errorf("%+v: %v, base %q", words, err, base())
		}
	}
	// In the middle of a copy they are worth nothing.
	err := talk(t, l, "s4", func(d *talker) {
		if err := d.listen(); err != nil {
			t.Error(err)
		}
		if _, err := d.begin(knows("s2", true)); err != nil {
			t.Error(err)
		}
	})
	if err == nil || base() != "" || l.Usable() == nil {
		t.Errorf("%v, base %q, usable %v", err, base(), l.Usable())
	}
	if err := talk(t, l, "s5", whole("", false)); err != nil || l.Usable() != nil {
		t.Errorf("%v, usable %v", err, l.Usable())
	}
	// QEMU ends when all is copied, and before it has written the images out: they are not whole.
	k := newTestPair().disks(t, l)
	k.writeOut = k.flush
	err = talkWith(t, k, "s6", func(d *talker) {
		if err := d.listen(); err != nil {
			t.Error(err)
		}
		if _, err := d.begin(knows("s5", true)); err != nil {
			t.Error(err)
		}
		if err := d.equal(); err == nil || !strings.Contains(err.Error(), "has ended") {
			t.Errorf("the copy counts as whole: %v", err)
		}
	})
	if err == nil || base() != "" || l.Usable() == nil {
		t.Errorf("%v, base %q, usable %v", err, base(), l.Usable())
	}
	if err := talk(t, l, "s5", whole("", false)); err != nil || l.Usable() != nil {
		t.Errorf("%v, usable %v", err, l.Usable())
	}
	// A flood is not read to its end.
	err = talk(t, l, "s6", func(d *talker) {
		d.receive(time.Minute)
		d.conn.SetWriteDeadline(time.Now().Add(time.Minute))
		d.conn.Write([]byte(`{"copy":"` + strings.Repeat("x", 2*maxTalk)))
	})
	if err == nil || base() != "s5" {
		t.Errorf("%v, base %q", err, base())
	}
}

// TestAttemptsDoNotPileUp: while QEMU is busy, one attempt to resume the VM waits for its turn, not
// one for every interval.
func TestAttemptsDoNotPileUp(t *testing.T) {
	p, waiting := newTestPair(), 0
	p.turns = func(time.Duration, func(platform.Turn)) error { waiting++; return nil }
	k := p.disks(t, nil)
	for range 10 {
		k.tryAgain(p.machine, &platform.Running{})
	}
	if waiting != 1 {
		t.Errorf("%d attempts wait", waiting)
	}
}

// TestLostConnectionIsNoDiskFault: when the disks' connection breaks, QEMU tells of a write that
// failed, and may do so before the stream's end is known. No disk is at fault then, and the reason
// says what broke.
func TestLostConnectionIsNoDiskFault(t *testing.T) {
	for _, broken := range []bool{false, true} {
		p := newTestPair()
		k := p.disks(t, nil)
		sock := filepath.Join(t.TempDir(), "disk.sock")
		stream, err := disk.NewPrimaryStream(sock, func(context.Context) (net.Conn, error) { return nil, errors.New("reset by peer") }, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Cut()
		s, end := newSession("s1", "b")
		defer end()
		s.Carry(stream)
		s.replicas.Store(true)
		p.session = s
		want := "disk 0: write of the image of the other host failed: Input/output error"
		if broken {
			if _, err := net.Dial("unix", sock); err != nil {
				t.Fatal(err)
			}
			<-stream.Done()
			want = "the disks are no longer replicated: connect to the other host: reset by peer"
		}
		k.fault(p.machine, &platform.Running{ID: 7}, disk.Fault{Where: disk.Remote, Write: true, Text: "Input/output error"})
		if got := p.posted; len(got) != 1 || got[0] != (pair.COLOExit{QEMU: 7, Reason: want}) {
			t.Errorf("broken %v: %+v", broken, got)
		}
		if noted := k.last.Load() != nil; noted == broken {
			t.Errorf("broken %v: a fault of a disk is shown: %v", broken, noted)
		}
	}
}

// TestLateWordOfAFormerReplication: QEMU tells of a write that the other host's image lacks up to a
// second late, when the next copy to that host may have begun. That one is not to be given up for
// it.
func TestLateWordOfAFormerReplication(t *testing.T) {
	p := newTestPair()
	k := p.disks(t, nil)
	stream, err := disk.NewPrimaryStream(filepath.Join(t.TempDir(), "disk.sock"), func(context.Context) (net.Conn, error) { return nil, errors.New("none") }, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Cut()
	s, end := newSession("s2", "b")
	defer end()
	s.Carry(stream)
	p.session = s
	for _, c := range []struct {
		attached, copy bool
		posted         int
	}{{false, false, 0}, {false, true, 1}, {true, false, 2}} {
		s.replicas.Store(c.attached)
		k.fault(p.machine, &platform.Running{ID: 7}, disk.Fault{Where: disk.Remote, Write: true, Text: "Input/output error", Replica: !c.copy})
		if n := len(p.posted); n != c.posted {
			t.Errorf("%+v: %d events", c, n)
		}
	}
	// A copy of few changes is done within that second.
	s.noteAttached()
	for _, c := range []struct {
		ago    time.Duration
		posted int
	}{{900 * time.Millisecond, 2}, {0, 3}} {
		at := time.Now().Add(-c.ago).Round(0)
		k.fault(p.machine, &platform.Running{ID: 7}, disk.Fault{Where: disk.Remote, Write: true, Replica: true, At: at})
		if n := len(p.posted); n != c.posted {
			t.Errorf("a write that failed %v ago: %d events, want %d", c.ago, n, c.posted)
		}
	}
}

// TestFailedWriteMovesTheVM, also if the pair machine hears first that QEMU has paused the VM for
// it.
func TestFailedWriteMovesTheVM(t *testing.T) {
	p := newTestPair()
	k := p.disks(t, &disk.Layout{Dir: t.TempDir(), Disks: []disk.Disk{{Path: "/i/a", Kind: disk.Replicated}}})
	k.Go = func(func()) {} // no retry
	s, end := newSession("s1", "b")
	defer end()
	p.session, p.qemu = s, &platform.Running{ID: p.protect(t)}
	k.fault(p.machine, p.qemu, disk.Fault{Where: disk.Local, Write: true, Text: "No space left on device"})
	k.fault(p.machine, p.qemu, disk.Fault{Where: disk.InVM, Write: true, Text: "Input/output error"})
	p.machine.Step(pair.VMStopped{QEMU: p.qemu.ID})
	for _, ev := range p.posted {
		for _, action := range p.machine.Step(ev) {
			send, _ := action.(pair.Send)
			// host b reaches the witness
			if offer, isOffer := send.Msg.(pair.HandOver); isOffer && offer.Check {
				p.machine.Step(pair.Received{From: "b", Msg: pair.Prepared{Session: offer.Session}})
			}
		}
	}
	if p.machine.State() != pair.Switching || !strings.Contains(p.machine.Reason(), "the disks of host a have failed") {
		t.Errorf("%s: %s", p.machine.State(), p.machine.Reason())
	}
	if why := k.Why(""); !strings.Contains(why, "No space left on device; the VM is paused") {
		t.Errorf("the status says %q", why)
	}
}
