package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"colod/coordinator/driver/storage/images"
	"colod/coordinator/host/platform"
	"colod/internal/sys/procstat"
	"colod/internal/util/atomicfile"
	"colod/internal/util/coarse"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

// A trail is a host's note of the session and the round in which its images were last equal to
// another host's. With it, the next copy can be limited to what has changed since. A host has a
// trail on its disk for as long as its images have no writes other than those that the session's
// primary has recorded. The trail is removed before any other write. docs/dev/resync.md has the
// argument, and trailfile.go stores the trail.
//
// A session is one period of replication with another host (session.go). A round is a numbered
// moment at which both hosts have flushed their images (rounds.go). The trail's lease is the time
// up to which a change of an image counts as the VM's own. The ledger is the host's note of an
// unfinished copy or takeover. In this file, incoming says that the QEMU to be launched is a
// secondary, and chosen that an operator has forced the start from the images here.
//
// Other files define these terms:
//   - The activity log lists the regions that the primary has written since the last round
//     (rounds.go). QEMU's bitmaps record written blocks too, but end with that QEMU.
//   - The overlays hold what a secondary has written. A takeover commits them into the images, and
//     the ledger's Promoted says that this is not finished.
//   - A crosscheck compares two hosts' images before one is overwritten (crosscheck.go). It follows
//     a "blind" boot: one from an image whose times cannot show that it was unchanged.
//   - The origin is the trail of the images from which the VM was booted (doubt.go).
//   - The findings, k.known(), have the origin, and say whose images are damaged (verify.go).

// trail is a [disk.Trail] with what shows that nobody else has written the images.
type trail struct {
	disk.Trail
	With  string        `json:"with,omitempty"` // the session's other host
	Sizes []int64       `json:"sizes"`          // of the disks in that round, in bytes
	Files []images.File `json:"files"`          // as they were synced in the round
	// Ahead says that QEMU has ended with writes that the other host may lack. The activity log has
	// their regions.
	Ahead bool `json:"ahead,omitempty"`
	// The lease is exact once QEMU has Ended. [statefile.Renew] needs the lease near the end of the
	// file.
	images.Lease
	Ended bool `json:"ended,omitempty"` // colod has seen the QEMU end
	// Lead is at most by how many ns this host's clock is ahead of the other one's; nil if that is
	// not known. It is measured with the messages of a round, and includes their time in transit.
	Lead *int64 `json:"lead_ns,omitempty"`
	// Written is a time of the other host's clock at or after which the session has written an
	// image here. It reveals that the other host was set back within one round, as by a snapshot of
	// its file system. For example, that host boots the VM from images whose lease ended at 10:00,
	// and Written is 10:03. Those images then lack a write, and checkOrigin refuses the copy.
	Written int64 `json:"written_ns,omitempty"`
}

// noteWrite registers a change that the session has made to an image, by this host's clock.
func (t *trail) noteWrite(at int64) {
	if t.Lead != nil {
		t.Written = max(t.Written, at-*t.Lead)
	}
}

// noTrail stands in for a trail, so that the writes since a boot are recorded, but only for a
// crosscheck. No session has its name.
var noTrail = &trail{Session: "boot"}

// loadTrail takes the trail that an earlier colod has left. A renewal of the lease overwrites a
// sector in place, and a disk that tears that sector spoils the checksum. This host then has no
// trail, and cannot show that the other host was restored as a whole (checkOrigin).
func (k *Disks) loadTrail() {
	if !k.Replicates() {
		return
	}
	t := new(trail)
	err := statefile.Read(k.trailPath(), trailKind, t)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if last := k.lastChange(); !t.Ended && last <= t.Until { // not each write is saved
		t.noteWrite(last)
	}
	if k.trail.Store(t); err != nil || len(t.Files) != len(k.layout.Disks) {
		k.removeTrail()
	}
}

// distrustImages ends the trail and the rounds, because an image here may lack a write.
func (k *Disks) distrustImages() {
	if s := k.Session(); s != nil {
		s.faulted.Store(true)
	}
	k.Save(func() { k.removeTrail() })
}

// saveRound notes a round of a session. files are the images as they were before their flush.
func (k *Disks) saveRound(s *Session, round uint64, primary bool, files []images.File) error {
	for _, d := range k.layout.Disks {
		if d.Kind != disk.Replicated {
			continue
		}
		// QEMU's flush leaves out the file's times.
		if err := atomicfile.SyncFiles(d.Path); err != nil {
			return err
		}
	}
	saved := false
	err := k.changeTrail(func(t *trail) bool {
		// The end of a session cuts its stream before it removes the trail.
		if saved = s.Replicates() && !s.faulted.Load(); saved {
			*t = trail{
				Session: s.Name, Round: round, Primary: primary, With: s.With,
				Sizes: k.layout.Sizes(), Files: files, Lead: s.lead.Load(), Until: time.Now().Add(images.LeaseTime).UnixNano(),
			}
		}
		return saved
	})
	if err == nil && !saved {
		return errors.New("the replication of the disks has ended or failed")
	}
	s.leasing.Do(func() { k.Go(func() { k.renewLease(s) }) })
	return err
}

func (k *Disks) lastChange() int64 { return images.FindLastChange(k.layout) }

// renewLease keeps the trail's lease ahead of the VM's writes, and saves Written each second in
// which there are any.
func (k *Disks) renewLease(s *Session) {
	for {
		select {
		case <-s.Ctx.Done():
			return
		case <-k.Ctx.Done():
			return
		case <-coarse.After(images.LeasePoll):
		}
		last := k.lastChange()
		err := k.changeTrailBy(statefile.Renew, func(t *trail) bool {
			noted := t.Written
			t.noteWrite(last)
			// Only the trail of this session's running QEMU is saved, and only if the lease is due
			// or Written has advanced by more than a second.
			return t.Session == s.Name && !t.Ended && (t.Renew(last) || time.Duration(t.Written-noted) > time.Second)
		})
		if err != nil {
			k.Log.Debug().Err(err).Msg("cannot renew the note of when the disks were written")
		}
	}
}

// endTrail notes in the trail when a QEMU that has ended last changed the images. The trail stays
// valid.
func (k *Disks) endTrail() {
	last, s := k.lastChange(), k.Session()
	isAhead := s.LacksWrites()
	err := k.changeTrail(func(t *trail) bool {
		t.Until, t.Ended = last, true
		if isAhead && s.Name == t.Session {
			t.Ahead = true
		}
		return t.Session != ""
	})
	if err != nil {
		k.Log.Warn().Err(err).Msg("cannot record the state of the images: the next copy to this host may begin with a full comparison")
	}
}

// checkTrail is called before a QEMU is launched. It reports whether the images may differ from how
// the trail's QEMU left them, and removes the trail in that case. If the trail is good:
//   - For a secondary it stays, so that the copy to this host can be limited to the changes.
//   - For a boot it is removed, but kept in bootTrail. [Disks.followTrail] then has the new QEMU
//     record its writes as the changes since that trail.
//   - For a boot that an operator has forced, it is only removed.
func (k *Disks) checkTrail(incoming, chosen bool) (doubted bool) {
	k.bootTrail.Store(nil)
	t := k.trail.Load()
	if !incoming {
		k.lastTrail.Store(nil)
	} else if t != nil {
		k.lastTrail.Store(t)
	}
	if t == nil {
		return false
	}
	err := k.doubtTrail(t, incoming)
	// A rollback and a new VM bring other files. The full comparison is then expected, and is not
	// reported.
	if isRequested := k.keepOther.Load() || k.wasDeleted.Load(); err != nil && !isRequested {
		k.reportFullResync(err)
	}
	// A VM that boots writes without an activity log, so even a good trail ends before that.
	if err != nil || !incoming {
		k.removeTrail()
	}
	if err == nil && !incoming && !chosen {
		k.bootTrail.Store(t)
	}
	return err != nil
}

// doubtTrail returns why something other than the trail's session may have written the images, or
// nil.
func (k *Disks) doubtTrail(t *trail, incoming bool) error {
	if err := k.doubtFiles(t); err != nil {
		return err
	}
	boot, err := procstat.Boot()
	if err != nil {
		return err
	}
	// For a boot, the lease alone is too little to let the other host's images be overwritten. It
	// counts only after a restart of this host, which explains why colod missed QEMU's end.
	if !incoming && !t.Ended && boot == t.Boot {
		return errors.New("colod did not see the VM's QEMU end")
	}
	if err := k.checkLease(t); err != nil {
		return err
	}
	for i, d := range k.layout.Disks {
		// A block device has no times. It is trusted only from the end of a QEMU to the launch of
		// the next secondary. A boot from it is "blind", so a crosscheck checks what the trail
		// says.
		if d.Kind == disk.Replicated && t.Files[i].Modified == 0 && incoming && (!t.Ended || boot != t.Boot) {
			return fmt.Errorf("it is not known whether the device %s was written", d.Path)
		}
	}
	return nil
}

// checkLease fails if an image has changed after the trail's QEMU may have written it.
func (k *Disks) checkLease(t *trail) error {
	boot, err := procstat.Boot()
	if err != nil {
		return err
	}
	if last := k.lastChange(); !t.Covers(last, boot) {
		return fmt.Errorf("an image was changed at %s, after its QEMU had ended", time.Unix(0, last).Format(time.DateTime))
	}
	return nil
}

// doubtFiles is the part of doubtTrail that also holds while a secondary's QEMU has the images
// open.
func (k *Disks) doubtFiles(t *trail) error {
	if g, err := k.layout.Ledger(); err != nil {
		return err
	} else if g.Promoted || g.Copying != "" || g.Aside {
		return errors.New("a takeover or a copy of the disks was not finished")
	}
	for i, now := range k.images() {
		if d := &k.layout.Disks[i]; d.Kind == disk.Replicated && (!t.Files[i].MayBe(now) || now.Modified < t.Files[i].Modified) {
			return fmt.Errorf("%s was replaced, or set back to an older state", d.Path)
		}
	}
	return nil
}

// followTrail inspects a QEMU that was launched or adopted. If that QEMU writes without an activity
// log, the trail ends here. If the VM has just been started, QEMU's bitmaps record the changes
// since the trail.
func (k *Disks) followTrail(ctx context.Context, q disk.QMP) {
	logged, _ := k.layout.Logged(ctx, q) // an error counts as no
	secondary, _ := k.layout.Secondary(ctx, q)
	// Only an earlier colod can have left an activity log or a copy in this QEMU (orphaned).
	if k.orphaned.Store(logged || isCopyingChanges(ctx, q)); !logged && !secondary {
		k.removeTrail()
	}
	t := k.bootTrail.Swap(nil)
	if t == nil {
		return
	}
	if t != noTrail {
		from := origin{Trail: t.Trail, With: t.With, Ahead: t.Ahead}
		if !t.Ended {
			from.Until = t.Until
		}
		k.learn(func(f *findings) { f.Origin = from })
	}
	// The trail says nothing about disks of another size.
	if !slices.Equal(t.Sizes, k.layout.Sizes()) {
		t = noTrail
	}
	if err := k.layout.RecordBoot(ctx, q, t.Trail); err != nil {
		k.reportFullResync(err)
	}
}

// recordTakeover has QEMU's bitmaps record the changes since the trail, before the overlays are
// committed. s may be nil. It removes the trail and returns it. The removal is not synced, because
// the ledger's note of the takeover syncs both changes.
func (k *Disks) recordTakeover(ctx context.Context, q disk.QMP, s *Session) *trail {
	t := k.removeTrailBy(os.Remove)
	g, err := k.layout.Ledger()
	switch {
	case g.Promoted: // by an earlier attempt, so the commit may have begun
	// The trail is that of the secondary which takes over now.
	case t != nil && !t.Primary && !t.Ended && (s == nil || s.Name == t.Session):
		err = k.layout.Record(ctx, q, t.Trail)
	// A switchover has left both hosts' images equal, so the changes count from the session's end.
	case s != nil && s.Given.Load():
		err = k.layout.Taken(ctx, q, s.Name)
	}
	if err != nil {
		k.reportFullResync(fmt.Errorf("the changes after the takeover are not recorded, so damage will not be noticed either: %w", err))
	}
	return t
}

// offerTrail returns the trail of a secondary's images; nil if they have none.
func (k *Disks) offerTrail() *disk.Trail {
	if t := k.trail.Load(); t != nil && k.doubtFiles(t) == nil && slices.Equal(t.Sizes, k.layout.Sizes()) {
		return &t.Trail
	}
	return nil
}

// findChanges returns where the other host's images may differ; nil if that may be anywhere. That
// is also so if a bitmap is missing, the activity log's checksum is wrong, or the rounds of the two
// hosts do not fit: see [disk.Layout.ChangesSince].
func (k *Disks) findChanges(ctx context.Context, q disk.QMP, talk *talker) *disk.Changes {
	// The logs show only the VM's writes. They are not enough if the other host has no trail or
	// asks for a crosscheck, if any images are or may be damaged, or if something else may have
	// written those here. The loser of a partition has no trail, because each QEMU leaves COLO
	// before its host knows who has won.
	known := k.known()
	mayDifferAnywhere := talk.trail == nil || talk.terms != nil || known.Host != "" || known.Unknown != "" || k.InDoubt()
	if mayDifferAnywhere {
		return nil
	}
	// The VM was booted blind, and no copy has checked the trail of that boot yet.
	if k.known().Origin != (origin{}) && k.Book.IsBootBlind() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, platform.StepTimeout)
	defer cancel()
	changes, err := k.layout.ChangesSince(ctx, q, *talk.trail, talk.activity)
	if err != nil {
		k.reportFullResync(err)
		return nil
	}
	// If only a trail vouches for the images that the VM booted from, a difference outside the
	// changes fails the copy, and the other host's images stay as they are.
	changes.Strict = k.known().Origin != origin{}
	return changes
}
