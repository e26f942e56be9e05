package storage

import (
	"fmt"
	"os"
	"path/filepath"

	"colod/coordinator/driver/storage/images"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair/identity"
	"colod/internal/fallback"
	"colod/qmp/disk"
)

// This file reports to package images what happens to the images, from the launch of a QEMU to its
// end. Before each launch, it finds out whether anything else has touched them.
//
// Book has the records of the images. The ledger is the host's note of an unfinished copy or
// takeover. The trail says when the images were last equal to another host's (trail.go). Images
// that may have changed are noted as "unchecked", so that the other host keeps its own (doubt.go).
//
// The overlays hold what a secondary has written, and a takeover commits them into the images. An
// image is "proven" if its records show that a copy may overwrite it without loss. A crosscheck
// supplies that proof by comparing the content (crosscheck.go), and the "terms" say where it may
// differ.
//
// The driver's calls for one QEMU are BeforeLaunch, then Opened or NotOpened, and at last Left.
// layout.Touched notes in the ledger that the next copy to these images must begin with a
// comparison. A trail's lease limits until when the trail's QEMU may have written the images, so an
// image with a later timestamp was written by something else (checkLease).

// openBook reads the records of the images. It is called before this host stores anything else for
// the VM, because it looks for the directory of the VM's reports. That directory also shows
// that this host has had a VM whose images have no records. Without the directory, this host has
// not had the VM, whatever files are at the paths of its disks.
func (k *Disks) openBook() {
	_, err := os.Stat(filepath.Join(k.StateDir, "reports", k.VMConfig.Name))
	k.Book = images.Open(images.Options{
		Layout: k.layout, VM: k.VMConfig.Name, Host: k.Host, History: k.History, HadVM: err == nil, Log: k.Log, Say: k.Say,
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

// BeforeLaunch checks the images before a QEMU is launched. With incoming, that QEMU receives a
// copy, and doubtful says that the VM to be copied was started from disks that may not be the
// newest. Otherwise the QEMU starts the VM from the images here, and chosen says that an operator
// has decided for them.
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
	case incoming && err == nil: // a secondary is launched
		return k.makeWay(doubtful)
	// An operator has chosen these images for a boot. choose makes them usable, whatever the ledger
	// says. Book.Boot registers the boot, and reports whether the images may have changed. It gets
	// false, because a trail is not accepted as proof for chosen images.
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
	// This is an ordinary boot. The call of Book.Boot registers it, also if the case is not taken.
	// bootTrail is set if checkTrail has found the images as the trail's QEMU left them. The case
	// is taken if the images may have changed since the VM last used them.
	case !incoming && err == nil && k.Book.Boot(k.bootTrail.Load() != nil):
		return k.noteUnchecked()
	// The boot is "blind": no timestamps can show that an image is unchanged, as for a block device
	// or a moved file. So a crosscheck follows, which needs to know what the VM writes from now on.
	// If there is no trail, the placeholder noTrail has those writes recorded.
	case !incoming && err == nil && k.Book.IsBootBlind():
		k.bootTrail.CompareAndSwap(nil, noTrail)
	}
	return err
}

// makeWay has package images decide whether a copy may overwrite the images, and sets aside those
// that must be kept. It is called before a secondary is launched on them. hold is
// [images.Copy.Hold].
func (k *Disks) makeWay(hold bool) error {
	commitErr := k.finishTakeover()
	k.Book.NoteOwnWrites()
	c := images.Copy{Hold: hold}
	s := k.Session()
	if s != nil {
		c.From, c.Keep, c.Overwrite = identity.Side{Host: s.With, Report: s.Source}, s.KeepFormer, s.Overwrite
		// This host knows itself that its images have differed. The source may have lost that
		// finding, and release e72ed8ef does not ask to keep the images in a repair.
		known := k.known()
		c.Keep = c.Keep || known.concerns(k.Host)
	}
	v := k.Book.Judge(c)
	switch {
	case commitErr == nil:
	case !v.IsProven() && !c.Overwrite: // the launch would drop the overlays
		return fmt.Errorf("%w whole. To overwrite it anyway, run colod disk repair %s: %w", images.ErrMustKeep, k.VMConfig.Name, commitErr)
	default: // the copy repairs the images
		k.Log.Warn().Err(commitErr).Msg("the former disks of this host are incomplete")
	}
	if err := k.Book.MakeWay(c, v); err != nil || v.IsProven() {
		return err
	}
	if v.Terms != nil { // there are terms only with a source, so s is not nil
		s.terms.Store(&v.Terms)
	}
	k.removeTrail() // no record says where such images differ
	return k.layout.Touched()
}

// inspect finds out, before a QEMU is launched, whether the images are as the last QEMU left them.
// If not, it notes that in the ledger, because the next QEMU may end before anything is copied. The
// bitmaps of the other host's QEMU know nothing of such a change, so only a comparison finds it.
// doubted is the verdict of the trail, which also detects a write that has kept the mtime.
func (k *Disks) inspect(doubted bool) error {
	// g.Promoted says that a takeover has left writes in the overlays. The launch reads the ledger
	// from the disk, where that note may be missing after a failed write. Touched saves the ledger,
	// or fails and so prevents the launch.
	if g, _ := k.layout.Ledger(); !doubted && !g.Promoted && k.Book.AreAsLeft() {
		return nil
	}
	return k.layout.Touched()
}

// Opened notes which files QEMU has opened, or which files a rollback has put in their place.
func (k *Disks) Opened() {
	if !k.Replicates() {
		return
	}
	incoming := k.launching
	k.launching = nil
	k.wasDeleted.Store(false)
	back, _ := k.layout.Unfinished() // a rollback whose note cannot be read counts as not done
	receivesCopy := incoming != nil && *incoming
	// Without a launch, the files of a finished rollback are in place but not open.
	isOpen := incoming != nil || back == nil || back.Stage != disk.RollbackDone
	k.Book.NoteOpened(receivesCopy, isOpen)
}

// NotOpened is called after a launch that has failed.
func (k *Disks) NotOpened() {
	if k.Replicates() {
		k.launching = nil
		k.Book.NoteOwnWrites()
	}
}

// Adopted notes the files of a QEMU that an earlier colod has launched, unless that colod has noted
// them.
func (k *Disks) Adopted() {
	if k.Replicates() {
		k.Book.NoteAdopted()
		k.reportDisplaced()
	}
}

// reportDisplaced has the status name a path that does not lead to the image which QEMU has open.
func (k *Disks) reportDisplaced() {
	if path := k.Book.FindDisplaced(); path != "" {
		fallback.DisplacedImage.Report(k.Ctx, path+" on host "+k.Host+" is not the file that QEMU has open")
	} else {
		fallback.DisplacedImage.Clear(k.Ctx)
	}
}

// Left is called when a QEMU has ended. It notes how that QEMU has left the images.
func (k *Disks) Left() {
	if !k.Replicates() {
		return
	}
	k.mayFilterWrites.Store(false)
	k.activity.Swap(nil).Close()
	if k.Book.NoteLeft() {
		k.endTrail()
		k.Go(k.Book.SyncTimes)
	}
}

// NoteDiskCount records that the VM has only its first n disks so far. The disks after them then
// count as new, and may be empty. l describes all disks, including the new ones.
func (r *Requests) NoteDiskCount(l *disk.Layout, n int) error {
	if r.Disks != nil {
		return r.Book.CutDisks(n)
	}
	return images.Open(images.Options{Layout: l, Publish: func(*identity.Images) {}, WasChanged: func() bool { return false }}).CutDisks(n)
}
