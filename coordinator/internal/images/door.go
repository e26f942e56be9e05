package images

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/internal/identity"
	"colod/internal/util/wiretext"
	"colod/qmp/disk"
)

// This file is the door to destruction. A copy from another host passes it before it overwrites an
// image, and before the former image is deleted. Both need a proof, or a person's word. The proof
// that a former image is worthless is only in memory, so no note can fake it.

// Copy describes a copy that is about to be made to this host.
type Copy struct {
	From identity.Side
	// Keep says that the source itself doubts its images. Hold asks to keep the images here at least
	// until the copy is whole.
	Keep, Hold bool
	// Overwrite is a person's word that the images here may be overwritten if they cannot be kept.
	Overwrite bool
}

// isDoubted reports whether the source says that its images may be the worse ones. An earlier release
// has no gaps, and only asks to hold the images after a start from a replaced or outdated one.
func (c Copy) isDoubted() bool {
	return c.Keep || c.Hold && (c.From.Report == nil || c.From.Images == nil)
}

// Judge returns why the image of each disk has to outlast a copy; nil if none has to.
func (b *Book) Judge(c Copy) map[int]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.examine()
	b.publish(all)
	own := *b.own.Load()
	own.Images = b.report.Load()
	unproven := identity.Judge(identity.Side{Host: b.Host, Report: &own}, c.From, false).Unproven
	g, _ := b.Layout.Ledger() // one that cannot be read proves nothing
	var precious map[int]string
	for i, f := range all {
		why := unproven[i]
		isPartial := f.record.Partial && f.record.mayBe(f.now) && (g.Copying != "" || g.Aside)
		if isPartial { // its former data passed this door
			why = ""
		}
		if why == "" && f.record.Partial {
			why = b.judgePart(i, f.record.PartOf, c.From)
		}
		isAllCopied := f.record.Copied && f.record.Over == own.Head() || isPartial && f.record.Doubt == doubtEmpty
		if why == "" && c.isDoubted() && !isAllCopied {
			why = "the VM's disks on host " + c.From.Host + " are damaged, or may be"
		}
		if why == "" || f.disk.Kind != disk.Replicated || f.disk.IsEmpty() {
			continue
		}
		if precious == nil {
			precious = map[int]string{}
		}
		precious[i] = why
	}
	return precious
}

// judgePart returns why half a copy of disk i has to be kept, or "". No VM can start from it, but it
// may be all that is left of what its source had. So it needs the same proof as a whole copy.
func (b *Book) judgePart(i int, of identity.Epoch, source identity.Side) string {
	if of == "" || source.Report != nil && source.Head() == of {
		return ""
	}
	own := *b.own.Load()
	own.Images = &identity.Images{List: []identity.Image{{Disk: i, Epoch: of, Copied: true, Over: own.Head()}}}
	return identity.Judge(identity.Side{Host: b.Host, Report: &own}, source, false).Unproven[i]
}

// MakeWay renames the images before a copy, if [Book.Judge] has found one precious. All go together if
// they can, because the disks of a VM belong together.
func (b *Book) MakeWay(c Copy, precious map[int]string) error {
	if c.isDoubted() {
		b.mu.Lock()
		b.spare = nil
		b.mu.Unlock()
	}
	if precious == nil && !c.Hold {
		return nil
	}
	g, _ := b.Layout.Ledger() // SetAside reports an error
	// The ledger alone cannot make a precious image half a copy, whose former image would do for it.
	isUnfinished := g.Copying != "" || g.Aside
	strange, before := b.ListStrange(), Stat(b.Layout)
	for i := range strange {
		strange[i] = precious[i] != "" && (strange[i] || isUnfinished) || precious != nil && g.Copying != ""
	}
	err := b.DropFormer()
	defer b.announceKept(b.ListKept())
	if err == nil && precious != nil && isUnfinished {
		_, err = b.Layout.KeepAside()
	}
	if err == nil {
		err = b.Layout.SetAside(strange, true)
	}
	if precious != nil && errors.Is(err, disk.ErrCannotKeep) {
		err = nil
		for _, i := range slices.Sorted(maps.Keys(precious)) { // the others are proven, and may be overwritten
			err = cmp.Or(err, disk.SetAsideOne(b.Layout, i))
		}
	}
	b.noteAside(before, precious)
	switch {
	case err == nil, precious == nil, !errors.Is(err, disk.ErrCannotKeep):
		return err
	case c.Overwrite:
		b.Say("the images here that cannot be kept are overwritten, as an operator has decided")
		return nil
	}
	first := slices.Min(slices.Collect(maps.Keys(precious))) // the reasons are mostly the same
	return fmt.Errorf("%s, because %s. To overwrite it anyway, run colod disk repair %s: %w", wiretext.CannotKeep, precious[first], b.VM, err)
}

// noteAside registers the images that have been renamed, and what has taken their place.
func (b *Book) noteAside(before []File, precious map[int]string) {
	b.change(func() {
		all, moved := b.examine(), false
		for i, f := range all {
			if before[i].Inode == 0 || before[i].Is(f.now) {
				continue
			}
			moved, all[i].record = true, record{File: f.now, Image: identity.Image{Disk: i, Doubt: doubtEmpty}, Partial: true}
			if precious == nil {
				b.spare = append(b.spare, before[i])
				continue
			}
			why := cmp.Or(precious[i], "it belongs with another disk's image that is kept")
			if f.record.Partial && f.record.mayBe(before[i]) {
				why += " (it is an unfinished copy, so use it only to rescue files)"
			}
			b.note.Kept = append([]keptNote{{File: before[i], Reason: why, Time: time.Now()}}, b.note.Kept[:min(len(b.note.Kept), maxKeptNotes-1)]...)
		}
		if moved {
			b.rewrite(all, func(*record, *finding) {})
		}
	})
	b.ListKept()
}

// BeginCopy registers that a copy begins to write the images. undo is for one that has written nothing.
func (b *Book) BeginCopy(source *identity.Report) (undo func()) {
	var was []record
	b.change(func() {
		was = slices.Clone(b.note.Files)
		for i := range b.note.Files {
			r := &b.note.Files[i]
			if r.Partial = true; source != nil {
				r.PartOf = source.Head()
			}
		}
	})
	return func() {
		b.change(func() {
			for i := range min(len(was), len(b.note.Files)) {
				b.note.Files[i].Partial, b.note.Files[i].PartOf = was[i].Partial, was[i].PartOf
			}
		})
	}
}

// EndCopy registers that the images are equal to the source's. Former images that are not proven to
// be ancestors get their lasting names.
func (b *Book) EndCopy(from identity.Side) error {
	if err := b.keepUnproven(); err != nil {
		return err
	}
	b.change(func() {
		own := b.own.Load().Head()
		for i := range b.note.Files {
			r := &b.note.Files[i]
			r.Image = identity.Image{Disk: i, Epoch: own, Copied: true, Over: own, Open: r.Open}
			r.Partial, r.PartOf = false, ""
			if from.Report == nil {
				continue
			}
			r.Epoch = from.Head()
			if source := from.Images.Find(i); source != nil {
				r.Gaps, r.Made, r.Booted = source.Gaps, source.Made, source.Booted
				if differing := from.Images.Damaged; differing != "" && differing != b.Host && differing != from.Host {
					r.AddGap(identity.Gap{Before: from.Head().Generation()}) // that host may have the right data
				}
			}
		}
	})
	b.Measure()
	return nil
}

// keepUnproven gives the former images their lasting names, unless each one is proven to be an ancestor.
func (b *Book) keepUnproven() error {
	b.mu.Lock()
	spare := b.spare
	b.mu.Unlock()
	isUnproven := func(k Kept) bool { return k.isFormer && !slices.ContainsFunc(spare, k.file.Is) }
	all, err := b.findKept()
	if err != nil || !slices.ContainsFunc(all, isUnproven) {
		return err
	}
	defer b.announceKept(b.ListKept())
	_, err = b.Layout.KeepAside()
	return err
}

// announceKept makes an event for each image that has got its lasting name since an earlier list.
func (b *Book) announceKept(earlier []api.KeptImage) {
	for _, k := range b.ListKept() {
		isKnown := slices.ContainsFunc(earlier, func(e api.KeptImage) bool { return e.Path == k.Path })
		if !isKnown && k.Path != k.Image+".former" {
			b.Say(fmt.Sprintf("the former image of disk %d is kept as %s on host %s, because %s; colod disk list %s says how to use or delete it",
				k.Disk, k.Path, b.Host, k.Reason, b.VM))
		}
	}
}

// DropFormer deletes the former images once those in their place are whole, if they are proven to be
// ancestors. Others are kept.
func (b *Book) DropFormer() error {
	if !b.Layout.HasFormer() {
		return nil
	}
	defer b.ListKept()
	if err := b.keepUnproven(); err != nil {
		return err
	}
	return b.Layout.DropFormer()
}
