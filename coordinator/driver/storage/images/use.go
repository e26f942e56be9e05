package images

import (
	"slices"

	"colod/coordinator/pair/identity"
	"colod/internal/util/atomicfile"
	"colod/qmp/disk"
)

// This file updates the records through the life of a QEMU: its launch or adoption, the VM's boot,
// and its end. A record describes one image file on this host. Two hosts compare their records to
// decide whether a copy may overwrite an image without losing writes that only that image has.
//
// An epoch is a time in which one host wrote the VM's disks, and Head is the host's newest one. A
// generation is the number by which epochs are ordered. A gap names epochs whose writes an image
// may lack, so Gap{Before: 7} stands for all epochs before generation 7. For example, somebody
// replaces an image with an old backup, and boots the VM. The image gets a gap, so the next copy
// keeps the other host's image instead of overwriting it.
//
// A record is Open until colod has seen its QEMU end. If colod has missed that end, as in a power
// cut, something else has to vouch that only the VM has written the image. A lease (lease.go) does
// that for an unprotected VM: it is a time that colod keeps renewing, and up to which a change
// counts as the VM's own. A protected VM has its lease in the trail (package storage), which is the
// note of when both hosts' images were last equal.
//
// A finding is the result of comparing a file with its record, and a doubt is a reason why the two
// may not match (examine.go). A crosscheck compares an image's content with the source of a copy
// (crosscheck.go). A seal is a checksum of the beginning of a block device (file.go).

// rewrite makes the records those of the VM's present disks, after edit has changed each one.
func (b *Book) rewrite(all []finding, edit func(r *record, f *finding)) {
	files := make([]record, len(all))
	for i := range all {
		files[i] = all[i].record
		files[i].Path = all[i].disk.Path
		edit(&files[i], &all[i])
	}
	b.note.Files, b.note.Removed = files, b.listRemoved(all)
}

// BeginLaunch notes which images are as recorded. It must be the first step of a launch, because a
// launch changes the files, and removes the trail that shows whether something else has changed
// them.
func (b *Book) BeginLaunch() {
	b.change(func() {
		all := b.examine()
		b.sound, b.terms = nil, nil
		for i, f := range all {
			switch {
			case f.doubt == "":
				b.sound = append(b.sound, f.now)
			// Only the trail may show this change, so the record has to keep the doubt.
			case f.doubt == doubtChanged && f.record.Open && f.record.Use == identity.InUse:
				b.note.Files[i].Doubt = f.doubt
			}
		}
	})
}

// NoteOwnWrites registers what colod itself has written to the images since [Book.BeginLaunch],
// such as a commit of overlays, if no QEMU gets them.
func (b *Book) NoteOwnWrites() {
	b.change(func() {
		for i, f := range b.examine() {
			// Only an image that was as recorded at the launch gets the new time. Otherwise colod's
			// write would hide somebody else's.
			if i < len(b.note.Files) && !f.record.Open && f.record.Is(f.now) && slices.ContainsFunc(b.sound, f.now.Is) {
				closeRecord(&b.note.Files[i], f.now)
			}
		}
	})
}

// Boot registers that the VM is about to start from the images, in the host's newest epoch.
// isVouched says that a trail vouches for images whose QEMU colod has not seen end. Boot reports
// whether images that the VM has used before may have changed.
func (b *Book) Boot(isVouched bool) (changed bool) {
	return b.noteGaps(b.own.Load().Head().Generation(), isVouched)
}

// IsBootBlind reports whether the last boot has to be followed by a crosscheck. That is so if it
// was "blind": no times could show that an image was unchanged, as for a block device.
func (b *Book) IsBootBlind() bool {
	return slices.ContainsFunc(b.Report().List, func(i identity.Image) bool { return i.Blind != 0 && i.Blind == i.Booted })
}

// Replace registers that the images are about to become a snapshot, as in a rollback. The images
// that take their place inherit their gaps. It reports the same as [Book.Boot].
func (b *Book) Replace() (changed bool) {
	return b.noteGaps(b.own.Load().Head().Generation()+1, false)
}

// noteGaps registers what the images may lack when the VM begins to use them in a generation.
// isVouched and changed are as for [Book.Boot].
func (b *Book) noteGaps(generation uint64, isVouched bool) (changed bool) {
	b.change(func() {
		// b.shutDown says that the ownership record has the VM's orderly end. An image's record
		// that is still Open then suggests that this host was restored from a backup taken while
		// the VM ran. The trail would be from that backup too, so it does not count. A QEMU that
		// still has the images locked vouches for them in any case.
		isVouched = isVouched && !b.shutDown.Load() || b.Layout.InUse()
		all := b.examine()
		for i, f := range all {
			r := &all[i].record
			// colod has missed the end of the image's QEMU, and nothing shows that the image was
			// left alone since.
			isUnaccounted := r.Open && !isVouched && !b.isLeased(&f)
			isUnsure := f.isReplicated() && (f.doubt != "" || isUnaccounted)
			if isUnsure || r.Use == identity.Added {
				r.AddGap(identity.Gap{Before: generation})
			}
			if r.Use == identity.Added && f.disk.IsEmpty() {
				r.Made = generation
			}
			// The epochs in which the image was out of use become a gap.
			r.Rejoin(&b.own.Load().History, generation)
			// The boot is blind if the file's times cannot vouch for it, or a crosscheck has not
			// passed.
			if r.Booted = generation; f.now.isDevice() || f.state == fileMoved || r.Crosscheck != crosscheckNone {
				r.Blind = generation
			}
			changed = changed || isUnsure && b.note.Files != nil
		}
		b.rewrite(all, func(*record, *finding) {})
	})
	return changed
}

// Distrust registers that the running VM's images may lack writes of any earlier epoch. Package
// storage calls it when another host may have the better images, so that no copy overwrites those.
func (b *Book) Distrust() {
	b.change(func() {
		for i := range b.note.Files {
			r := &b.note.Files[i]
			r.AddGap(identity.Gap{Before: r.Epoch.Generation()})
		}
	})
}

// NoteOpened registers which files a QEMU has opened; its launch may have made them. With incoming
// they are to get a copy, and otherwise the VM runs on them. isOpen is false for files that a
// rollback has put there, which no QEMU has opened yet.
func (b *Book) NoteOpened(incoming, isOpen bool) {
	files := measureFiles(b.Layout)
	b.change(func() {
		head := b.own.Load().Head()
		b.rewrite(b.examine(), func(r *record, f *finding) {
			switch now := files[r.Disk]; {
			case !incoming: // the file is the VM's disk now, so all doubts about it end
				*r = record{Path: r.Path, Disk: r.Disk, Epoch: head, Gaps: r.Gaps, Made: r.Made, Booted: r.Booted, Blind: r.Blind}
			case b.terms[r.Disk] != "": // a crosscheck follows, so the record keeps its doubts
			// The file is new or was in doubt, so it counts as empty until the copy has filled it.
			case !slices.ContainsFunc(b.sound, now.Is) || r.Use == identity.Added:
				r.Image, r.Crosscheck = identity.Image{Disk: r.Disk, Doubt: doubtEmpty}, crosscheckNone
			}
			r.File, r.Open, r.Mount, r.Seal = files[r.Disk], isOpen, findMount(r.Path), ""
		})
		b.inUse, b.note.Overlaid = isOpen, false
		b.shutDown.Store(false)
	})
}

// NoteAdopted registers a QEMU that an earlier colod has launched.
func (b *Book) NoteAdopted() {
	files := measureFiles(b.Layout)
	b.change(func() {
		b.rewrite(b.examine(), func(r *record, f *finding) {
			isRecorded := r.MayBe(files[r.Disk])
			isLost := !r.Open || !isRecorded // the record of this launch is lost
			if isLost {
				// Nothing says what the image held at the launch, so it may lack any epoch up to
				// the present one.
				r.AddGap(identity.Gap{Before: b.own.Load().Head().Generation() + 1})
			}
			if !isRecorded && r.Inode != 0 && !isHeld(f.disk) {
				return // QEMU has another file than the one under the path
			}
			if r.Mount = findMount(r.Path); isLost {
				r.File, r.Open, r.Use, r.Seal = files[r.Disk], true, identity.InUse, ""
			}
		})
		b.inUse = true
	})
}

// Measure updates the recorded length and use of the open images, after a copy has filled them or
// the VM has written them.
func (b *Book) Measure() {
	files := measureFiles(b.Layout)
	b.change(func() {
		for i := range min(len(files), len(b.note.Files)) {
			if r := &b.note.Files[i]; r.Open && r.Is(files[i]) {
				r.File = files[i]
			}
		}
	})
}

// NoteLeft registers how a QEMU that has ended has left the images, and reports whether they are
// the ones that it had. Files that have taken their place are not noted as its own.
func (b *Book) NoteLeft() (areSame bool) {
	b.change(func() {
		files := Stat(b.Layout)
		b.inUse = false
		areSame = slices.EqualFunc(b.note.Files, files, func(r record, now File) bool { return r.Open && r.Is(now) && r.Device == now.Device })
		if !areSame {
			return
		}
		for i := range files {
			b.note.Files[i].Boot = b.boot
			closeRecord(&b.note.Files[i], files[i])
		}
	})
	return areSame
}

// closeRecord notes the time or the seal by which a later write can be detected. It does not note
// the length, because what the VM has appended may not be on the disk yet.
func closeRecord(r *record, now File) {
	if r.Modified, r.Open = now.Modified, false; now.isDevice() {
		r.Seal = readSeal(r.Path)
	}
}

// NoteReleased registers that the QEMU which has the images runs on without colod.
func (b *Book) NoteReleased() { b.change(func() { b.inUse = false }) }

// SyncTimes writes the images' times to the disk, which QEMU's flushes leave out. Otherwise, after
// a power cut, the images would look as if they had been set back.
func (b *Book) SyncTimes() {
	for _, d := range b.Layout.Disks {
		if d.Kind == disk.Replicated {
			_ = atomicfile.SyncFiles(d.Path) // a failure costs space at worst
		}
	}
}
