package storage

import (
	"fmt"
	"os"
	"path/filepath"

	"colod/coordinator/internal/images"
	"colod/coordinator/platform"
	"colod/internal/fallback"
	"colod/internal/site/identity"
	"colod/qmp/disk"
)

// This file tells package images what happens to the images from a launch to the end of its QEMU.

// openBook is called before anything else of the guest is kept here. A release that noted nothing of
// the images has left a directory for the guest's reports. Without that one, this node has not had
// the guest, whatever lies at the paths of its disks.
func (k *Disks) openBook() {
	_, err := os.Stat(filepath.Join(k.StateDir, "reports", k.Pair.Name))
	k.Book = images.Open(images.Options{
		Layout: k.layout, VM: k.Pair.Name, Host: k.Node, History: k.History, HadVM: err == nil, Log: k.Log, Say: k.Say,
		Publish: func(all *identity.Images) {
			if k.Publish != nil {
				k.Publish(all)
			}
		},
		WasChanged: func() bool {
			t := k.trail.Load()
			return t != nil && k.checkLease(t) != nil
		},
	})
}

func (k *Disks) images() []images.File { return images.Stat(k.layout) }

// BeforeLaunch looks at the images before a VM is launched: one that receives a copy, or one that starts the guest from them, which an operator may
// have chosen. doubtful says that the guest to be copied was started from disks that may not be the newest.
func (k *Disks) BeforeLaunch(_ platform.Turn, incoming, doubtful, chosen bool) error {
	if !k.Replicates() {
		return nil
	}
	if incoming {
		if err := k.Book.CheckMounts(); err != nil {
			return err
		}
	}
	k.launching = &incoming
	k.dropFailedPages()
	k.Book.BeginLaunch()
	err := k.inspect(k.checkTrail(incoming, chosen))
	switch {
	case incoming && err == nil:
		return k.makeWay(doubtful)
	case !incoming && chosen:
		if err := k.choose(); err != nil {
			return err
		}
		if k.Book.Boot(false) {
			if err := k.noteUnchecked(); err != nil {
				return err
			}
		}
		return k.finishTakeover()
	case !incoming && err == nil && k.Book.Boot(k.bootTrail.Load() != nil):
		return k.noteUnchecked()
	case !incoming && err == nil && k.Book.IsBootBlind():
		k.bootTrail.CompareAndSwap(nil, noTrail)
	}
	return err
}

// makeWay has the images pass the door of package images, before a secondary is launched on them.
func (k *Disks) makeWay(hold bool) error {
	unfinished := k.finishTakeover()
	k.Book.NoteOwnWrites()
	c := images.Copy{Hold: hold}
	s := k.Session()
	if s != nil {
		c.From, c.Keep, c.Overwrite = identity.Side{Host: s.With, Report: s.Source}, s.KeepFormer, s.Overwrite
	}
	v := k.Book.Judge(c)
	switch {
	case unfinished == nil:
	case !v.IsProven() && !c.Overwrite: // the launch would drop the overlays
		return fmt.Errorf("%w whole. To overwrite it anyway, run colod disk repair %s: %w", images.ErrMustKeep, k.Pair.Name, unfinished)
	default: // the copy repairs the images
		k.Log.Warn().Err(unfinished).Msg("the former disks of this host are incomplete")
	}
	if err := k.Book.MakeWay(c, v); err != nil || v.IsProven() {
		return err
	}
	if v.Terms != nil { // only with a source
		s.terms.Store(&v.Terms)
	}
	k.removeTrail() // no record says where such images differ
	return k.layout.Touched()
}

// inspect finds out, before a VM is launched, whether the images are as the last VM left them. If not, the ledger has it, because the
// next VM may end before anything is copied. The bitmaps of the other node's QEMU know nothing of such a change, so only a comparison
// finds it. doubted is the verdict of the trail, which also sees a write that has kept the mtime.
func (k *Disks) inspect(doubted bool) error {
	// The launch reads the ledger from the disk, so a takeover that could not be saved has to be now.
	if g, _ := k.layout.Ledger(); !doubted && !g.Promoted && k.Book.AreAsLeft() {
		return nil
	}
	return k.layout.Touched()
}

// Opened notes which files the VM has opened, or which a rollback has put there.
func (k *Disks) Opened() {
	if !k.Replicates() {
		return
	}
	incoming := k.launching
	k.launching = nil
	k.wasDeleted.Store(false)
	back, _ := k.layout.Unfinished() // one that cannot be read is not done
	k.Book.NoteOpened(incoming != nil && *incoming, incoming != nil || back == nil || back.Stage != disk.RollbackDone)
}

// NotOpened is called after a launch that has failed.
func (k *Disks) NotOpened() {
	if k.Replicates() {
		k.launching = nil
		k.Book.NoteOwnWrites()
	}
}

// Adopted notes the files of a VM that an earlier colod has launched, if that did not.
func (k *Disks) Adopted() {
	if k.Replicates() {
		k.Book.NoteAdopted()
		k.reportDisplaced()
	}
}

// reportDisplaced has the status name a path that does not lead to the image which QEMU has open.
func (k *Disks) reportDisplaced() {
	if path := k.Book.FindDisplaced(); path != "" {
		fallback.DisplacedImage.Report(k.Ctx, path+" on host "+k.Node+" is not the file that QEMU has open")
	} else {
		fallback.DisplacedImage.Clear(k.Ctx)
	}
}

// Left is called when a VM has ended.
func (k *Disks) Left() {
	if !k.Replicates() {
		return
	}
	k.gated.Store(false)
	k.activity.Swap(nil).Close()
	if k.Book.NoteLeft() {
		k.endTrail()
		k.Go(k.Book.SyncTimes)
	}
}

// NoteDiskCount records that a guest has only its first n disks so far. Those behind them then count
// as new, and may be empty. l are its disks with the new ones.
func (r *Requests) NoteDiskCount(l *disk.Layout, n int) error {
	if r.Disks != nil {
		return r.Book.CutDisks(n)
	}
	return images.Open(images.Options{Layout: l, Publish: func(*identity.Images) {}, WasChanged: func() bool { return false }}).CutDisks(n)
}
