package images

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/internal/util/realpath"
	"colod/qmp/disk"
	"colod/qmp/disk/activitylog"
)

// This file is the "door" that every copy from another host must pass before it overwrites an
// image, and again before the former image is deleted. Both steps need a proof that the image is an
// ancestor, or an operator's permission. The proof that a former image is worthless is kept only in
// memory, so no note on the disk can fake it.
//
// An ancestor is an image from which the source's image descends, so it holds nothing that the copy
// would lose. An image without that proof is "precious". It is renamed to PATH.former (a former
// image), and stays as PATH.undamaged after the copy. A crosscheck can supply the proof by
// comparing the content, see crosscheck.go.
//
// Other files define these terms:
//   - The "notes" are the records of the images (book.go). The ledger is a separate note of an
//     unfinished copy or takeover.
//   - An epoch is a time in which one host wrote the VM's disks, and not the time between two
//     checkpoints. A host's Head is its newest epoch. A gap names epochs whose writes an image may
//     lack.
//   - A finding is the result of comparing a file with its record, and a doubt is a reason why the
//     two may not match. A "strange" image is absent, unknown, another file or spoiled
//     (examine.go).
//   - b.spare lists the former images that are proven to be ancestors, and so may be deleted.
//
// A copy calls Judge, MakeWay, BeginCopy, EndCopy and DropFormer, in this order. After a rollback,
// AwaitSnapshot takes the place of DropFormer (replaced.go).

// Copy describes a copy that is about to be made to this host.
type Copy struct {
	From identity.Side // the source host, with its report; zero if the session has ended
	// Keep says that the source itself doubts its images. Hold asks to keep the images here at
	// least until the copy is whole.
	Keep, Hold bool
	// Overwrite is an operator's permission to overwrite the images here if they cannot be kept.
	Overwrite bool
}

// isDoubted reports whether the source says that its images may be the worse ones. If the session
// has ended, there is no report to prove anything, so images that are only to be held are kept.
func (c Copy) isDoubted() bool { return c.Keep || c.Hold && c.From.Report == nil }

// Verdict is what the images here need before a copy. At most one of its maps is set.
type Verdict struct {
	Precious map[int]string // why the image of a disk has to outlast the copy
	// Terms describe the crosscheck that the images must pass before the source overwrites them.
	Terms activitylog.Terms
}

// IsProven reports whether the images may be overwritten without further steps.
func (v Verdict) IsProven() bool { return v.Precious == nil && v.Terms == nil }

// Judge decides before a copy whether the images may be overwritten, need a crosscheck, or must be
// kept. They get a crosscheck only if that can prove all of them. The "excuse" of an image says
// where it may differ from the source's image and still pass the crosscheck (chooseExcuse).
//
// For example, this host was the secondary's, and the VM has run on without it. The image here is
// an ancestor, and is overwritten. If the file was changed meanwhile, only a crosscheck can prove
// that. If the VM has run here in an epoch that the source lacks, the image is precious.
func (b *Book) Judge(c Copy) Verdict {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.examine()
	b.publish(all)
	precious, terms := map[int]string{}, activitylog.Terms{}
	for i, f := range all {
		why := b.explainUnproven(&f, f.describe(), c)
		// The notes prove the image, but a file may not be what they describe. That no longer
		// matters once an operator has given the images here up.
		if why == "" && f.needsCrosscheck(c.From) && !b.isGivenUp(c.From) {
			why = f.explainUnchecked(c.From.Host)
		}
		if why == "" || !f.isReplicated() || f.disk.IsEmpty() {
			continue
		}
		precious[i] = why
		// A crosscheck helps only if the notes would prove the image, were it not for the doubts
		// about its file.
		if excuse := f.chooseExcuse(c); excuse != "" && b.explainUnproven(&f, f.describeNotes(), c) == "" {
			terms[i] = excuse
		}
	}
	switch len(precious) {
	case 0:
		return Verdict{}
	case len(terms): // each precious image can get a crosscheck
		return Verdict{Terms: terms}
	}
	return Verdict{Precious: precious}
}

// describeNotes returns the image without those doubts about its file that a crosscheck can end.
func (f *finding) describeNotes() identity.Image {
	image := f.describe()
	if image.Doubt == doubtReplaced || image.Doubt == doubtChanged {
		image.Doubt = ""
	}
	return image
}

// isUnfinished reports whether the ledger has a copy that has begun and not ended, or images that
// were set aside for one.
func isUnfinished(g disk.Ledger) bool { return g.Copying != "" || g.Aside }

// explainUnproven returns why the notes do not prove an image to be an ancestor of the source's, or
// "".
func (b *Book) explainUnproven(f *finding, image identity.Image, c Copy) (why string) {
	r := &f.record
	g, _ := b.Layout.Ledger() // a ledger that cannot be read proves nothing
	// The record and the ledger must both say that the file is an unfinished copy, so that one
	// wrong note costs no data.
	isHalfCopy := r.Partial && r.MayBe(f.now) && isUnfinished(g)
	// A copy has filled the image, and this host has had no new epoch since. Such an image is not
	// kept merely because the source doubts its own.
	hasOnlyCopiedData := r.Copied && r.Over == b.own.Load().Head()
	if isHalfCopy { // the data that the file had before has passed this check already
		hasOnlyCopiedData = hasOnlyCopiedData || r.Doubt == doubtEmpty
	} else {
		why = b.askJudge(image, c.From)
	}
	if why = cmp.Or(why, b.judgePart(r, c.From)); why == "" && c.isDoubted() && !hasOnlyCopiedData {
		return b.explainDoubt(c.From)
	}
	return why
}

// explainDoubt returns why an image is kept that is an ancestor of a source which is in doubt.
func (b *Book) explainDoubt(source identity.Side) string {
	if *b.damaged.Load() == b.Host || source.Report != nil && source.Images != nil && source.Images.Damaged == b.Host {
		return "it differed from the VM's disk, and colod cannot tell which of the two is damaged"
	}
	return "the VM's disks on host " + source.Host + " may be damaged"
}

// askJudge returns why [identity.Judge] finds an image here unproven against the source, or "".
func (b *Book) askJudge(image identity.Image, source identity.Side) string {
	own := *b.own.Load()
	own.Images = &identity.Images{List: []identity.Image{image}, Damaged: *b.damaged.Load()}
	return identity.Judge(identity.Side{Host: b.Host, Report: &own}, source, false).Unproven[image.Disk]
}

// judgePart returns why an unfinished copy has to be kept, or "". No VM can start from it, but it
// may be all that is left of what its source had. So it needs the same proof as a whole copy.
func (b *Book) judgePart(r *record, source identity.Side) string {
	if r.PartOf == "" || source.Report != nil && source.Head() == r.PartOf {
		return ""
	}
	return b.askJudge(identity.Image{Disk: r.Disk, Epoch: r.PartOf, Copied: true, Over: b.own.Load().Head()}, source)
}

// ErrMustKeep says that an image may not be overwritten, and cannot be kept beside the new copy
// either. Hosts recognise its text in the witness's registry.
var ErrMustKeep = errors.New(pair.CannotKeep)

// MakeWay renames the images before a copy, if [Book.Judge] has found that one must be kept, or if
// c asks to hold them. All images are renamed if that is possible, because the disks of a VM belong
// together.
func (b *Book) MakeWay(c Copy, v Verdict) error {
	if v.Terms != nil {
		b.beginCrosscheck(v.Terms)
	}
	precious := v.Precious
	// Another source, or one that may be damaged, cannot stand in for the former images, so their
	// proofs are dropped.
	b.mu.Lock()
	if c.isDoubted() || c.From.Host != "" && c.From.Host != b.spareFor {
		b.spare, b.spareFor = nil, c.From.Host
	}
	b.mu.Unlock()
	if precious == nil && !c.Hold {
		return nil
	}
	g, _ := b.Layout.Ledger() // SetAside reports an error
	// SetAside renames all images or none. It skips an image that the ledger calls an unfinished
	// copy, because its former image is kept instead, unless strange is set for that image. The
	// ledger alone must not decide that for a precious image, so strange is set in two cases:
	//   - The image is precious, and is not the file that its record describes.
	//   - Any image is precious while the ledger has an unfinished copy. Then strange is set for
	//     all images, so that the disks of the VM are kept together.
	strange, before := b.ListStrange(), Stat(b.Layout)
	for i := range strange {
		strange[i] = precious[i] != "" && strange[i] || precious != nil && g.Copying != ""
	}
	err := b.DropFormer() // those of an earlier copy, which have the names that are needed now
	defer b.announceKept(b.ListKept())
	if precious != nil { // an unfinished copy still has former images
		_, unkept := b.Layout.KeepAside()
		err = cmp.Or(err, unkept)
	}
	if err == nil {
		err = b.Layout.SetAside(strange, true)
	}
	// If not all images can be set aside, try the precious ones alone.
	if precious != nil && errors.Is(err, disk.ErrCannotKeep) {
		err = nil
		// The other images are proven, and may be overwritten.
		for _, i := range slices.Sorted(maps.Keys(precious)) {
			err = cmp.Or(err, disk.SetAsideOne(b.Layout, i))
		}
	}
	b.noteAside(before, precious)
	switch {
	// Only a precious image that cannot be kept is left to the operator's decision.
	case precious == nil, !errors.Is(err, disk.ErrCannotKeep):
		return err
	case c.Overwrite:
		b.Say("the images here that cannot be kept are overwritten, as an operator has decided")
		return nil
	}
	first := slices.Min(slices.Collect(maps.Keys(precious))) // the reasons are mostly the same
	return fmt.Errorf("%w, because %s. To overwrite it anyway, run colod disk repair %s: %w", ErrMustKeep, precious[first], b.VM, err)
}

// noteAside registers the images that have been renamed, and what has taken their place. before has
// the files from before the renaming. If none is precious, the renamed images are proven ancestors,
// and may be deleted after the copy.
func (b *Book) noteAside(before []File, precious map[int]string) {
	reasons := map[int]string{}
	b.change(func() {
		all, moved := b.examine(), false
		for i, f := range all {
			if before[i].Inode == 0 || before[i].Is(f.now) {
				continue
			}
			moved, all[i].record = true, record{File: f.now, Disk: i, Doubt: doubtEmpty, Partial: true}
			if precious == nil {
				b.spare, b.isSpareHeld = append(b.spare, before[i]), false
				reasons[i] = "it has the disks from before a copy from host " + b.spareFor + ", which may lack their data"
				continue
			}
			why := cmp.Or(precious[i], "it belongs with another disk's image that is kept")
			if f.record.Partial && f.record.MayBe(before[i]) {
				why += " (it is an unfinished copy, so use it only to rescue files)"
			}
			reasons[i] = why
		}
		if moved {
			b.rewrite(all, func(*record, *finding) {})
		}
	})
	for i, why := range reasons {
		b.noteReason(realpath.Resolve(b.Layout.Disks[i].Path), before[i], why)
	}
	b.ListKept()
}

// BeginCopy registers that a copy begins to write the images. undo takes that back, for a copy that
// has written nothing.
func (b *Book) BeginCopy(source *identity.Report) (undo func()) {
	var was []record
	b.change(func() {
		was = slices.Clone(b.note.Files)
		for i := range b.note.Files {
			r := &b.note.Files[i]
			if r.Partial, r.Crosscheck = true, crosscheckNone; source != nil {
				r.PartOf = source.Head()
			}
		}
	})
	return func() {
		b.change(func() {
			for i := range min(len(was), len(b.note.Files)) {
				r := &b.note.Files[i]
				r.Partial, r.PartOf, r.Crosscheck = was[i].Partial, was[i].PartOf, was[i].Crosscheck
			}
		})
	}
}

// EndCopy registers that the images are equal to the source's. Former images that are not proven to
// be ancestors get their lasting names (PATH.undamaged), and are kept.
func (b *Book) EndCopy(from identity.Side) error {
	if err := b.keepUnproven(); err != nil {
		return err
	}
	b.change(func() {
		ownHead := b.own.Load().Head()
		b.note.Replaced = 0 // the gaps of the source take its place
		for i := range b.note.Files {
			r := &b.note.Files[i]
			r.Image = identity.Image{Disk: i, Epoch: ownHead, Copied: true, Over: ownHead, Open: r.Open}
			r.Partial, r.PartOf = false, ""
			if from.Report == nil {
				continue
			}
			r.Epoch = from.Head()
			if source := from.Images.Find(i); source != nil {
				r.Gaps, r.Made, r.Booted, r.Blind = source.Gaps, source.Made, source.Booted, source.Blind
				if differing := from.Images.Damaged; differing != "" && differing != b.Host && differing != from.Host {
					// A comparison has found that a third host's images differ from the source's.
					// That host may have the right data, so the copy may lack writes.
					r.AddGap(identity.Gap{Before: from.Head().Generation()})
				}
			}
		}
	})
	b.Measure()
	return nil
}

// keepUnproven gives the former images their lasting names, unless each one is proven to be an
// ancestor.
func (b *Book) keepUnproven() error {
	b.mu.Lock()
	spare := b.spare
	b.mu.Unlock()
	isUnproven := func(k Kept) bool { return k.isFormer && !slices.ContainsFunc(spare, k.file.Is) }
	all, err := b.findKept()
	if !slices.ContainsFunc(all, isUnproven) {
		return err
	}
	defer b.announceKept(b.ListKept())
	_, unkept := b.Layout.KeepAside()
	return cmp.Or(err, unkept)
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

// DropFormer deletes the former images once the images in their place are whole, if the former ones
// are proven to be ancestors. Otherwise they are kept.
func (b *Book) DropFormer() error {
	if !b.Layout.HasFormer() {
		return nil
	}
	defer b.ListKept()
	b.mu.Lock()
	if b.isSpareHeld { // the snapshot that they wait for will not come
		b.spare = nil
	}
	b.mu.Unlock()
	if err := b.keepUnproven(); err != nil {
		return err
	}
	// The ledger shows no unfinished copy if only some images were set aside, and none has begun.
	b.mu.Lock()
	awaitsCopy := slices.ContainsFunc(b.note.Files, func(r record) bool { return r.Partial })
	b.mu.Unlock()
	if awaitsCopy {
		return nil
	}
	return b.Layout.DropFormer()
}
