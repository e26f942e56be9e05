package storage

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/storage/images"
	"colod/coordinator/host/platform"
	"colod/internal/test/must"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

// trailHost is a host whose QEMU has one image, in a session that has made its first round.
type trailHost struct {
	*Disks
	session *Session
	image   string
}

func newTrailHost(t *testing.T) *trailHost {
	n := &trailHost{image: filepath.Join(t.TempDir(), "disk")}
	must.OK(t, os.WriteFile(n.image, []byte(strings.Repeat("data", 1<<18)), 0o600))
	cfg := &config.Pair{Name: "g", Disks: []config.Disk{{Path: n.image, Format: "raw", Size: 1 << 20, Kind: "replicated"}}}
	p := newTestPair()
	o := p.options(t, cfg, t.TempDir())
	o.Go = func(func()) {} // the tests set the lease
	n.Disks = New(o)
	n.Opened()
	s, end := newSession("s", "b")
	t.Cleanup(end)
	s.Carry(disk.NewSecondaryStream(nil))
	t.Cleanup(s.Cut)
	n.session, p.session = s, s
	must.OK(t, n.saveRound(s, 1, true, n.images()))
	return n
}

// restart is a new colod after a power cut, whose trail has a lease until that time.
func (n *trailHost) restart(t *testing.T, lease time.Time) {
	if tr := n.trail.Load(); tr != nil {
		tr.Until = lease.UnixNano()
		must.OK(t, statefile.Write(n.trailPath(), trailKind, tr))
	}
	n.Disks = New(n.Options)
}

func (n *trailHost) offers(t *testing.T) bool {
	must.OK(t, n.BeforeLaunch(platform.Turn{}, true, false, false))
	return n.offerTrail() != nil
}

// TestTrailEnds: a trail is offered after a crash, unless anything else may have written the image.
func TestTrailEnds(t *testing.T) {
	past, future := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	for name, c := range map[string]struct {
		before func(*trailHost) error
		lease  time.Time
		offers bool
	}{
		"nothing":                 {func(*trailHost) error { return nil }, future, true},
		"written after the lease": {func(*trailHost) error { return nil }, past, false},
		"set back":                {func(n *trailHost) error { return os.Chtimes(n.image, past, past) }, future, false},
		"set back, but not behind its record": {func(n *trailHost) error {
			return errors.Join(os.Chtimes(n.image, future, future), n.saveRound(n.session, 2, true, n.images()), os.Chtimes(n.image, past, time.Now()))
		}, future, false},
		"replaced": {func(n *trailHost) error {
			return errors.Join(os.WriteFile(n.image+".new", make([]byte, 1<<20), 0o600), os.Rename(n.image+".new", n.image))
		}, future, false},
		"a failed write":     {func(n *trailHost) error { n.distrustImages(); return nil }, future, false},
		"an unfinished copy": {func(n *trailHost) error { return n.layout.BeginCopy("t", "b") }, future, false},
		"a boot":             {func(n *trailHost) error { return n.BeforeLaunch(platform.Turn{}, false, false, false) }, future, false},
		"a damaged note": {func(n *trailHost) error {
			n.trail.Store(nil)
			return os.Truncate(n.trailPath(), 40)
		}, future, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTrailHost(t)
			must.OK(t, c.before(n))
			n.restart(t, c.lease)
			if got := n.offers(t); got != c.offers {
				t.Errorf("a trail is offered: %v", got)
			}
			if _, err := os.Stat(n.trailPath()); (err == nil) != c.offers {
				t.Errorf("the trail's file: %v", err)
			}
		})
	}
}

// TestTrailAfterTheVM: once QEMU has ended, the lease no longer covers a write, even one that keeps
// the mtime.
func TestTrailAfterTheVM(t *testing.T) {
	n := newTrailHost(t)
	must.OK(t, errors.Join(n.layout.BeginCopy("s", "b"), n.layout.EndCopy("s")))
	base := func() string {
		o, err := n.layout.Offer()
		must.OK(t, err)
		return o.Base
	}
	n.Left()
	if !n.offers(t) || base() != "s" {
		t.Fatal("no trail or no base is offered")
	}
	st, err := os.Stat(n.image)
	must.OK(t, err)
	// the kernel's clock is coarse
	for left := n.lastChange(); n.lastChange() == left; time.Sleep(time.Millisecond) {
		must.OK(t, errors.Join(os.WriteFile(n.image, []byte(strings.Repeat("else", 1<<18)), 0o600), os.Chtimes(n.image, st.ModTime(), st.ModTime())))
	}
	if n.offers(t) {
		t.Error("a changed image has a trail")
	}
	if base() != "" {
		t.Error("a changed image would get only the guest's new writes")
	}
}

func TestNoRoundAfterAFaultOrTheSession(t *testing.T) {
	for name, end := range map[string]func(*trailHost){
		"fault": func(n *trailHost) { n.distrustImages() },
		"cut":   func(n *trailHost) { n.session.Cut(); n.removeTrail() },
	} {
		n := newTrailHost(t)
		end(n)
		if err := n.saveRound(n.session, 2, true, n.images()); err == nil || n.trail.Load() != nil {
			t.Errorf("%s: a round is noted: %v", name, err)
		}
	}
}

// TestDamageAfterAMove: if the comparison that follows a move finds damage, the images that the VM
// came from may be the good ones, so a repair keeps them.
func TestDamageAfterAMove(t *testing.T) {
	n := newTrailHost(t)
	differ := &api.DisksVerified{Primary: "a", Secondary: "b", Differs: 64 << 10}
	n.copiedChanges()
	if !n.known().Owed {
		t.Error("no comparison follows")
	}
	n.noteVerified(differ)
	if keeps, _ := n.Keeps("b"); !keeps || n.known().Owed {
		t.Errorf("keeps %v, %+v", keeps, n.known())
	}
	n.noteVerified(&api.DisksVerified{Primary: "a", Secondary: "b", Equal: true})
	if keeps, _ := n.Keeps("b"); keeps {
		t.Error("images are kept that have become equal")
	}
}

// emptyQEMU accepts every command, and has no block nodes.
type emptyQEMU struct{}

func (emptyQEMU) Run(context.Context, string, any, any) error { return nil }

// TestHostSetBack: a host that was set back as a whole has a trail that fits its images. Only the
// other host's trail shows that they are old.
func TestHostSetBack(t *testing.T) {
	for name, c := range map[string]struct {
		host  string
		other *disk.Trail
		keeps bool
	}{
		"the same round":     {"b", &disk.Trail{Session: "s", Round: 1}, false},
		"a round under way":  {"b", &disk.Trail{Session: "s", Round: 2}, false},
		"a later round":      {"b", &disk.Trail{Session: "s", Round: 3}, true},
		"another session":    {"b", &disk.Trail{Session: "t", Round: 1}, true},
		"no trail":           {"b", nil, false},
		"a spare's old copy": {"c", &disk.Trail{Session: "r", Round: 9}, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTrailHost(t)
			n.Left()
			must.OK(t, n.BeforeLaunch(platform.Turn{}, false, false, false))
			n.Opened()
			n.followTrail(t.Context(), emptyQEMU{})
			n.Disks = New(n.Options) // colod is restarted before the other host is back
			n.Restore()
			err := n.checkOrigin(c.host, c.other, 0)
			if keeps, _ := n.Keeps(c.host); keeps != c.keeps || (err != nil) != c.keeps {
				t.Errorf("the other node keeps its images: %v; the copy: %v", keeps, err)
			}
			must.OK(t, n.checkOrigin(c.host, c.other, 0)) // the next attempt
		})
	}
}

// TestHostSetBackWithinARound: both hosts have lost power. The other one's clock is an hour behind.
func TestHostSetBackWithinARound(t *testing.T) {
	for lastWrite, keeps := range map[time.Duration]bool{0: false, 2 * time.Second: false, time.Minute: true} {
		a, b := newTrailHost(t), newTrailHost(t)
		a.connect(t, b)
		b.writeOut = func(context.Context, *Session) error { return nil }
		must.OK(t, a.session.sendRound(t.Context(), 2))
		other := *b.trail.Load()
		*other.Lead -= int64(time.Hour)
		own := *a.trail.Load()
		other.noteWrite(own.Until - int64(images.LeaseTime+time.Hour-lastWrite))
		a.bootTrail.Store(&own)
		a.followTrail(t.Context(), emptyQEMU{})
		if err := a.checkOrigin("b", &other.Trail, other.Written); (err != nil) != keeps {
			t.Errorf("b was written %v after a's last note: %v", lastWrite, err)
		}
	}
}

// TestFailedLogEndsBothTrails: storage that fails the log may keep the primary's trail. The
// secondary must not rely on that log after a takeover.
func TestFailedLogEndsBothTrails(t *testing.T) {
	primary, secondary := newTrailHost(t), newTrailHost(t)
	served := make(chan error, 1)
	primary.session.Dial = func(context.Context) (net.Conn, error) {
		a, b := net.Pipe()
		go func() { served <- secondary.Serve(t.Context(), b, secondary.session) }()
		return a, nil
	}
	primary.endTrails(primary.session, errors.New("input/output error"))
	must.OK(t, <-served)
	for _, n := range []*trailHost{primary, secondary} {
		if n.saveRound(n.session, 2, false, n.images()) == nil {
			t.Error("a later round is noted")
		}
		if _, err := os.Stat(n.trailPath()); err == nil {
			t.Error("a trail is left")
		}
	}
}

// TestTrailThatStaysIsOutlasted: on a read-only state_dir, the lease in the file must not cover the
// next write.
func TestTrailThatStaysIsOutlasted(t *testing.T) {
	for _, c := range []struct {
		left, wait time.Duration
		hasEnded   bool
	}{{-time.Second, 0, false}, {2 * time.Second, 2 * time.Second, false}, {2 * time.Second, 2 * time.Second, true}, {time.Hour, removalWait, false}} {
		n := newTrailHost(t)
		var log bytes.Buffer
		n.Log = zerolog.New(&log)
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			must.OK(t, n.changeTrail(func(t *trail) bool { t.Until = began.Add(c.left).UnixNano(); return true }))
			// a renewal that was not saved
			n.trail.Load().Until = began.Add(max(c.left, images.LeaseTime)).UnixNano()
			// nor was this
			if c.hasEnded {
				n.trail.Load().Until, n.trail.Load().Ended = 1, true
			}
			n.removeTrailBy(func(string) error { return syscall.EROFS })
			var st syscall.Stat_t
			must.OK(t, syscall.Stat(n.image, &st))
			if waited := time.Since(began); waited < c.wait || waited > c.wait+images.LeasePoll || st.Atim.Nano() != time.Now().UnixNano() {
				t.Errorf("with %v of the lease left, the VM waits %v, and the image was touched at %v", c.left, waited, time.Unix(st.Atim.Unix()))
			}
			if strings.Contains(log.String(), "clock was set back") != (c.left > c.wait) {
				t.Errorf("with %v of the lease left, the log has %s", c.left, &log)
			}
		})
	}
}

// TestHungStateDirOnlyDelaysTheVM: it may write without a log once the lease of the trail's file
// has run out.
func TestHungStateDirOnlyDelaysTheVM(t *testing.T) {
	n := newTrailHost(t)
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		go n.removeTrailBy(func(string) error { <-t.Context().Done(); return nil })
		synctest.Wait()
		if n.removeTrail(); time.Since(began) <= images.LeaseTime || n.trail.Load() != nil {
			t.Errorf("after %v the trail is %+v", time.Since(began), n.trail.Load())
		}
	})
}
