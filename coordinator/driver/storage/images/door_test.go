package images

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/internal/test/must"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

const imageSize = 128 << 10

// host has real notes and image files, and goes through the steps of the daemon.
type host struct {
	*Book
	t       *testing.T
	name    string
	dir     string
	history identity.History
	disks   []string
	events  []string
	writes  int
}

func newHost(t *testing.T, name string, disks ...string) *host {
	h := &host{t: t, name: name, dir: t.TempDir(), disks: disks}
	h.restart()
	return h
}

func (h *host) path(name string) string { return filepath.Join(h.dir, name) }

func (h *host) restart() {
	l := &disk.Layout{Dir: h.path("state")}
	for _, name := range h.disks {
		l.Disks = append(l.Disks, disk.Disk{Path: h.path(name), Format: disk.Raw, Size: imageSize, Kind: disk.Replicated})
	}
	h.Book = Open(Options{
		Layout: l, VM: "g", Host: h.name, History: h.history, Say: func(text string) { h.events = append(h.events, text) },
		Publish: func(*identity.Images) {}, WasChanged: func() bool { return false },
	})
}

func (h *host) side() identity.Side {
	h.Examine(true)
	return identity.Side{Host: h.name, Report: &identity.Report{History: h.history, Images: h.Report()}}
}

func (h *host) begin(e identity.Epoch) {
	h.history.Epochs = append(slices.Clone(h.history.Epochs), e)
	h.NoteOwn(&identity.Report{History: h.history})
	h.Save()
}

// fill writes an image in place, at a time that differs from that of each earlier write.
func (h *host) fill(name string, data []byte) {
	h.writes++
	at := time.Now().Add(time.Duration(h.writes) * time.Second)
	must.OK(h.t, errors.Join(os.WriteFile(h.path(name), data, 0o600), os.Chtimes(h.path(name), at, at)))
}

func (h *host) write(name, marker string) {
	h.fill(name, append([]byte(marker), make([]byte, imageSize-len(marker))...))
}

func (h *host) read(name string) []byte {
	data, err := os.ReadFile(h.path(name))
	must.OK(h.t, err)
	return data
}

func (h *host) boot(e identity.Epoch) {
	h.begin(e)
	h.BeginLaunch()
	h.Boot(false)
	h.NoteOpened(false, true)
}

// launchSecondary passes the door, and makes the images that are missing.
func (h *host) launchSecondary(c Copy) error {
	h.BeginLaunch()
	if err := h.MakeWay(c, h.Judge(c)); err != nil {
		return err
	}
	for _, name := range h.disks {
		if _, err := os.Stat(h.path(name)); err != nil {
			h.write(name, "")
		}
	}
	h.NoteOpened(true, true)
	return nil
}

// copyFrom makes the images equal to the source's, unless it is interrupted.
func (h *host) copyFrom(source *host, interrupted bool) {
	c := Copy{From: source.side()}
	must.OK(h.t, errors.Join(h.launchSecondary(c), h.Layout.BeginCopy("s", source.name)))
	h.BeginCopy(c.From.Report)
	for _, name := range h.disks {
		h.fill(name, source.read(name))
	}
	if interrupted {
		h.NoteLeft()
		return
	}
	must.OK(h.t, errors.Join(h.EndCopy(c.From), h.Layout.Follow("s"), h.DropFormer()))
}

// protect has both hosts write a new epoch together.
func (h *host) protect(secondary *host, e identity.Epoch) {
	secondary.copyFrom(h, false)
	h.history.Holders = []identity.Holder{{Name: "a", Epoch: e}, {Name: "b", Epoch: e}}
	secondary.history = h.history
	h.begin(e)
	secondary.begin(e)
}

// expectKept fails unless these markers are at the beginning of the kept images, and nothing else
// is left.
func (h *host) expectKept(markers ...string) {
	h.t.Helper()
	var got []string
	for _, k := range h.ListKept() {
		got = append(got, string(bytes.Trim(h.read(filepath.Base(k.Path)), "\x00")))
	}
	files, _ := filepath.Glob(h.path("*.*"))
	files = slices.DeleteFunc(files, func(path string) bool { return strings.HasSuffix(path, reasonsSuffix) })
	if slices.Sort(got); !slices.Equal(got, markers) || len(files) != len(markers) {
		h.t.Errorf("host %s keeps %q in %q, want %q", h.name, got, files, markers)
	}
}

func newPair(t *testing.T, disks ...string) (a, b *host) {
	a, b = newHost(t, "a", disks...), newHost(t, "b", disks...)
	for _, name := range disks {
		a.write(name, "shared "+name)
	}
	a.boot("1.a")
	a.protect(b, "2.ab")
	return a, b
}

// configure gives the VM other disks while it is shut down.
func configure(a, b *host, disks ...string) {
	for _, h := range []*host{a, b} {
		h.NoteLeft()
		h.disks = disks
		h.restart()
	}
}

func TestAncestorIsOverwritten(t *testing.T) {
	a, b := newPair(t, "system")
	b.NoteLeft()
	a.begin("3.a")
	b.copyFrom(a, true)
	b.restart()
	b.copyFrom(a, false)
	b.restart() // a power cut before the memory was copied
	a.protect(b, "4.ab")
	a.NoteLeft()
	b.NoteLeft()
	b.boot("5.b")
	b.protect(a, "6.ab")
	a.expectKept()
	b.expectKept()
}

// TestNoNoteCostsData: host b has run the VM unprotected, and the VM is started by force from host
// a's older disk. Each note of host b is lost or old, at each moment of the copy.
func TestNoNoteCostsData(t *testing.T) {
	for _, file := range []string{"files.json", "ledger.json", "history"} {
		for _, damage := range []string{"absent", "empty", "old", "of a copy", "of a running copy"} {
			for _, end := range []string{"shutdown", "power cut", "interrupted copy"} {
				t.Run(file+" "+damage+" "+end, func(t *testing.T) {
					a, b := newPair(t, "system")
					if strings.HasSuffix(damage, "copy") {
						b.NoteLeft()
						b.copyFrom(a, true)
					}
					if damage == "of a running copy" {
						must.OK(t, b.launchSecondary(Copy{From: a.side()}))
					}
					path, oldHistory := b.path("state/"+file), b.history
					old, _ := os.ReadFile(path) // the history is no file here
					a.protect(b, "3.ab")
					b.begin("4.b")
					b.write("system", "precious")
					if a.NoteLeft(); end != "power cut" {
						b.NoteLeft()
					}
					a.history.Dropped = []identity.Epoch{"4.b"}
					if a.boot("5.a"); end == "interrupted copy" {
						b.copyFrom(a, true)
					}
					switch {
					case file == "history" && (damage == "absent" || damage == "empty"):
						b.history = identity.History{}
					case file == "history":
						b.history = oldHistory
					case damage == "absent":
						must.OK(t, os.Remove(path))
					case damage == "empty":
						must.OK(t, os.Truncate(path, 0))
					default:
						must.OK(t, os.WriteFile(path, old, 0o600))
					}
					b.restart()
					a.protect(b, "6.ab")
					isPrecious := func(k api.KeptImage) bool { return bytes.HasPrefix(b.read(filepath.Base(k.Path)), []byte("precious")) }
					i := slices.IndexFunc(b.ListKept(), isPrecious)
					if i < 0 {
						t.Fatalf("the newer disk is not among %+v", b.ListKept())
					}
					if kept := b.ListKept()[i].Path; !strings.Contains(kept, ".undamaged") || !strings.Contains(strings.Join(b.events, "\n"), kept) {
						t.Errorf("it is kept as %s, and the events are %q", kept, b.events)
					}
				})
			}
		}
	}
}

// TestSourceIsNotWhatItWas: the VM boots on host a from an image that something has changed.
func TestSourceIsNotWhatItWas(t *testing.T) {
	for name, change := range map[string]func(a *host){
		"restored by tar": func(a *host) { a.write("new", "old"); must.OK(t, os.Rename(a.path("new"), a.path("system"))) },
		"restored by cp":  func(a *host) { a.write("system", "old") },
		"its record lost": func(a *host) { must.OK(t, os.Remove(a.path("state/files.json"))) },
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newPair(t, "system")
			a.NoteLeft()
			b.NoteLeft()
			change(a)
			if a.restart(); identity.Judge(a.side(), b.side(), true).Behind == "" {
				t.Error("a's image counts as one of the best")
			}
			a.boot("3.a")
			a.NoteLeft()
			a.restart()
			a.boot("4.a")
			third := newHost(t, "c", "system") // it inherits the doubt
			a.protect(third, "5.ac")
			third.begin("6.c")
			third.protect(b, "7.bc")
			b.expectKept("shared system")
			b.NoteLeft()
			third.protect(b, "8.bc")
			b.expectKept("shared system")
		})
	}
}

func TestRemovedDiskKeepsItsOwnEpochs(t *testing.T) {
	for _, first := range []string{"a", "b"} {
		a, b := newPair(t, "system", "data")
		b.NoteLeft()
		a.begin("3.a")
		a.write("data", "newer")
		configure(a, b, "system")
		a.boot("4.a")
		a.protect(b, "5.ab")
		configure(a, b, "system", "data")
		if identity.Judge(b.side(), a.side(), true).Behind == "" || identity.Judge(a.side(), b.side(), true).Behind != "" {
			t.Error("the start does not go to the newer image")
		}
		if first == "a" {
			a.boot("6.a")
			a.protect(b, "7.ab")
			b.expectKept()
		} else {
			b.boot("6.b")
			b.protect(a, "7.ab")
			a.expectKept("newer", "shared system")
		}
	}
}

// A disk without a partition table may have its data anywhere.
func TestUnknownImageWithABlankBeginningIsKept(t *testing.T) {
	a, b := newHost(t, "a", "system"), newHost(t, "b", "system")
	a.write("system", "new")
	b.fill("system", append(make([]byte, imageSize-4), "late"...))
	a.boot("1.a")
	a.protect(b, "2.ab")
	b.expectKept("late")
}

func TestNoRoomAsksAPerson(t *testing.T) {
	a, b := newHost(t, "a", "system"), newHost(t, "b", "system")
	a.write("system", "new")
	b.write("system", "unknown")
	a.boot("1.a")
	// no file, as a block device
	must.OK(t, errors.Join(os.Remove(b.path("system")), os.Symlink("/dev/urandom", b.path("system"))))
	c := Copy{From: a.side()}
	if err := b.MakeWay(c, b.Judge(c)); err == nil || !strings.Contains(err.Error(), pair.CannotKeep) || !strings.Contains(err.Error(), "colod disk repair g") {
		t.Errorf("without a person's word: %v", err)
	}
	c.Overwrite = true
	must.OK(t, b.MakeWay(c, b.Judge(c)))
}

func TestLostLedgerKeepsTheOverlaysOfATakeover(t *testing.T) {
	_, b := newPair(t, "system")
	header := append([]byte("QFI\xfb\x00\x00\x00\x03"), make([]byte, 96)...)
	header[79] = 1 // QEMU has not closed it
	for _, name := range []string{"disk0-active.qcow2", "disk0-hidden.qcow2"} {
		must.OK(t, os.WriteFile(b.path("state/"+name), header, 0o600))
	}
	for _, tookOver := range []bool{false, true} {
		if tookOver {
			must.OK(t, b.Layout.Promoting())
			b.begin("3.b")
		}
		must.OK(t, os.Remove(b.path("state/ledger.json")))
		again := *b
		again.restart()
		if g, err := again.Layout.Ledger(); err != nil || g.Promoted != tookOver {
			t.Errorf("after a takeover %v: %+v, %v", tookOver, g, err)
		}
	}
	var log bytes.Buffer
	b.Log = zerolog.New(&log)
	if b.restoreTakeover(); log.Len() > 0 {
		t.Error("a ledger that knows of the takeover is written again, which forgets how far that is")
	}
	b.write("state/ledger.json", "damage")
	b.restart()
	if g, err := b.Layout.Ledger(); !g.Promoted {
		t.Errorf("after damage: %+v, %v", g, err)
	}
}

// A note that has only the files opens, and its images count as those of the history's newest epoch.
func TestNoteWithoutPaths(t *testing.T) {
	a, b := newPair(t, "system")
	b.NoteLeft()
	type bareNote struct {
		Files []File `json:"files"`
		Ended bool   `json:"ended"`
	}
	var old bareNote
	must.OK(t, statefile.Read(b.path("state/files.json"), noteKind, &old))
	if !old.Ended || len(old.Files) != 1 || !old.Files[0].Is(statFile(b.path("system"))) {
		t.Errorf("the note has %+v", old)
	}
	must.OK(t, statefile.Write(b.path("state/files.json"), noteKind, old))
	b.restart()
	history := b.history
	b.history.Epochs = b.history.Epochs[:1]
	if b.restart(); b.Report().List[0].Epoch != "2.ab" {
		t.Error("the record follows a history that was set back after the upgrade")
	}
	b.history = history
	b.restart()
	a.begin("3.a")
	a.protect(b, "4.ab")
	b.expectKept()
}

func TestSpoiledImageStartsNothing(t *testing.T) {
	a, _ := newPair(t, "system")
	must.OK(t, os.Truncate(a.path("system"), imageSize/2))
	if a.restart(); !strings.Contains(a.Examine(true).Lost, "and had 131072") {
		t.Errorf("%+v", a.Examine(true))
	}
}

// TestPowerCutOfTheOnlyHost: host b has run the VM unprotected. Its lease tells whether host a has
// to keep its image.
func TestPowerCutOfTheOnlyHost(t *testing.T) {
	was := sinceBoot
	t.Cleanup(func() { sinceBoot = was })
	sinceBoot = time.Now
	for name, c := range map[string]struct {
		change func(*aloneLease)
		kept   []string
	}{
		"nothing else has written":  {func(l *aloneLease) { l.Boot = "earlier" }, nil},
		"written after the lease":   {func(l *aloneLease) { l.Boot, l.Until = "earlier", 1 }, []string{"shared system"}},
		"the lease of another time": {func(l *aloneLease) { l.Boot, l.Epoch = "earlier", "2.ab" }, []string{"shared system"}},
		"no power cut":              {func(*aloneLease) {}, []string{"shared system"}},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newPair(t, "system")
			a.NoteLeft()
			b.begin("3.b")
			b.write("system", "newer")
			synctest.Test(t, func(t *testing.T) { // its clock runs when all wait
				ctx, cancel := context.WithTimeout(t.Context(), LeasePoll/2)
				defer cancel()
				b.KeepLease(ctx, nil)
			})
			var lease aloneLease
			must.OK(t, statefile.Read(b.locateLease(), leaseKind, &lease))
			c.change(&lease)
			must.OK(t, statefile.Write(b.locateLease(), leaseKind, lease))
			b.restart()
			b.boot("4.b")
			b.protect(a, "5.ab")
			a.expectKept(c.kept...)
		})
	}
}

// The power may fail just after the first write that follows a rest.
func TestLeaseOfALoneVMLeadsAfterARest(t *testing.T) {
	_, b := newPair(t, "system")
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Unix(0, FindLastChange(b.Layout))))
		go b.KeepLease(t.Context(), nil)
		renewals := map[int64]bool{}
		for range 20 * time.Second / LeasePoll {
			time.Sleep(LeasePoll)
			synctest.Wait()
			var saved aloneLease
			must.OK(t, statefile.Read(b.locateLease(), leaseKind, &saved))
			if left := time.Until(time.Unix(0, saved.Until)); left < 2*LeasePoll {
				t.Fatalf("the saved lease has %v left", left)
			}
			renewals[saved.Until] = true
		}
		if len(renewals) > 11 {
			t.Errorf("20 s of rest have cost %d synced writes", len(renewals))
		}
	})
}

func TestLeaseOfALoneVMIsRenewedInPlace(t *testing.T) {
	_, b := newPair(t, "system")
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Unix(0, FindLastChange(b.Layout))))
		go b.KeepLease(t.Context(), slices.Repeat(Stat(b.Layout), 16)) // several sectors
		synctest.Wait()
		first := filepath.Join(t.TempDir(), "first")
		must.OK(t, os.Link(b.locateLease(), first))
		time.Sleep(time.Minute)
		synctest.Wait()
		var saved aloneLease
		if must.OK(t, statefile.Read(first, leaseKind, &saved)); saved.Until < time.Now().UnixNano() {
			t.Error("the lease has moved to another file")
		}
	})
}

func TestLeaseIsDue(t *testing.T) {
	now := time.Now().UnixNano()
	if l := (Lease{Until: now}); l.Renew(0) {
		t.Error("a lease is renewed for images that have no times")
	}
	if l := (Lease{Until: now + int64(time.Hour)}); !l.Renew(now) {
		t.Error("a lease stays an hour ahead of a clock that was set back")
	}
}

// A copy that leads to no protection has only a part of its source's epoch.
func TestCopyLacksTheRestOfItsEpoch(t *testing.T) {
	a, b := newPair(t, "system", "data")
	b.NoteLeft()
	a.begin("3.a")
	b.copyFrom(a, false)
	b.NoteLeft()
	a.write("data", "newer")
	configure(a, b, "system")
	a.boot("4.a")
	a.protect(b, "5.ab")
	configure(a, b, "system", "data")
	if identity.Judge(b.side(), a.side(), true).Behind == "" {
		t.Error("the start does not go to the newer image")
	}
	b.boot("6.b")
	b.protect(a, "7.ab")
	a.expectKept("newer", "shared system")
}

func TestOldRecordOfARunningVM(t *testing.T) {
	a, b := newPair(t, "system")
	old := a.read("state/files.json")
	a.NoteLeft()
	b.NoteLeft()
	a.write("new", "old")
	must.OK(t, os.Rename(a.path("new"), a.path("system")))
	a.boot("3.a")
	a.fill("state/files.json", old)
	a.restart()
	a.NoteAdopted()
	a.begin("4.a")
	a.protect(b, "5.ab")
	b.expectKept("shared system")
}

func TestPreciousImageIsKeptBesideADevice(t *testing.T) {
	for _, overwrite := range []bool{false, true} {
		b := newHost(t, "b", "device", "data")
		b.write("data", "unknown")
		must.OK(t, os.Symlink("/dev/urandom", b.path("device")))
		precious := map[int]string{1: "why"}
		if overwrite {
			precious[0] = "why"
		}
		must.OK(t, b.MakeWay(Copy{Overwrite: overwrite}, Verdict{Precious: precious}))
		b.expectKept("unknown")
	}
}

func TestReleasedImagesAreExamined(t *testing.T) {
	a, _ := newPair(t, "system")
	a.NoteReleased()
	if a.write("system", ""); a.Examine(true).Lost == "" {
		t.Error("the VM would start from an empty image")
	}
}

// TestHalfACopyNeedsAProof: a copy to b is interrupted. What b has by then may be all that is left
// of it.
func TestHalfACopyNeedsAProof(t *testing.T) {
	for name, c := range map[string]struct {
		change func(a *host, backup identity.History)
		kept   []string
	}{
		"the source is as it was": {func(*host, identity.History) {}, nil},
		"its image is restored":   {func(a *host, _ identity.History) { a.write("system", "old") }, []string{"newer"}},
		"its history is set back": {func(a *host, backup identity.History) { a.history = backup }, []string{"newer"}},
	} {
		for _, target := range []string{"an ancestor", "a new file"} {
			t.Run(name+", over "+target, func(t *testing.T) {
				a, b := newPair(t, "system")
				backup := a.history
				if b.NoteLeft(); target == "a new file" {
					b = newHost(t, "b", "system")
				}
				a.begin("3.a")
				a.write("system", "newer")
				b.copyFrom(a, true)
				a.NoteLeft()
				c.change(a, backup)
				a.restart()
				a.boot("4.a")
				a.write("system", "other")
				for range 2 { // further attempts keep nothing more
					b.restart()
					b.copyFrom(a, true)
				}
				if err := b.Layout.Choose(); !errors.Is(err, disk.ErrUnfinished) {
					t.Errorf("a forced start from half a copy: %v", err)
				}
				a.protect(b, "5.ab")
				b.expectKept(c.kept...)
				if said := strings.Join(b.events, "\n"); strings.Contains(said, "unfinished copy") != (c.kept != nil) {
					t.Errorf("the events are %q", said)
				}
			})
		}
	}
}

// TestHalfACopyIsKeptWithItsOtherDisks has further reasons to doubt, which come after the
// interruption.
func TestHalfACopyIsKeptWithItsOtherDisks(t *testing.T) {
	for name, change := range map[string]func(a, b *host){
		"one image of the source is restored": func(a, _ *host) { a.write("data", "old") },
		"the source is damaged":               func(*host, *host) {},
		"its ledger is lost": func(a, b *host) {
			a.history.Epochs = a.history.Epochs[:2]
			must.OK(t, os.Remove(b.path("state/ledger.json")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newPair(t, "system", "data")
			b.NoteLeft()
			a.begin("3.a")
			a.write("data", "newer")
			b.copyFrom(a, true)
			a.NoteLeft()
			change(a, b)
			a.restart()
			a.boot("4.a")
			b.restart()
			for range 2 {
				must.OK(t, b.launchSecondary(Copy{From: a.side(), Keep: name == "the source is damaged"}))
				b.NoteLeft()
				b.copyFrom(a, true)
			}
			a.protect(b, "5.ab")
			b.expectKept("newer", "shared system")
		})
	}
}

// TestDifferenceOutlivesItsFinder: the images of hosts a and b differ, and the VM moves from host a
// to host c while host b is unreachable.
func TestDifferenceOutlivesItsFinder(t *testing.T) {
	a, b := newPair(t, "system")
	c := newHost(t, "c", "system")
	b.NoteLeft()
	a.write("system", "rotten")
	a.NoteDamage("b")
	a.begin("3.a")
	a.protect(c, "4.ac")
	c.begin("5.c")
	b.copyFrom(c, false)
	b.expectKept("shared system")
}

// A launch fails after the images were set aside, and the source asks again. The second disk was
// added while the VM was unprotected, so the ledger does not say that all images are aside.
func TestRepeatedHoldKeepsTheFormerImage(t *testing.T) {
	a, b := newPair(t, "system")
	configure(a, b, "system", "data")
	a.write("data", "new")
	a.boot("3.a")
	for range 2 {
		c := Copy{From: a.side(), Hold: true}
		b.BeginLaunch()
		must.OK(t, b.MakeWay(c, b.Judge(c)))
		if !bytes.HasPrefix(b.read("system.former"), []byte("shared system")) {
			t.Error("the former image has changed")
		}
	}
	b.copyFrom(a, false)
	b.expectKept()
}
