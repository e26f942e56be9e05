package images

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"colod/coordinator/pair/identity"
	"colod/qmp/disk"
)

// This file compares each image file with its record. The result says whether the VM may start from
// the image, and which doubts other hosts are to learn of.
//
// A doubt is a reason why a file may not be what its record describes. A record is Open if colod
// has not seen the end of the QEMU that last had the image. A seal is a checksum of the beginning
// of a block device, which has no times that would show a write.
//
// book.go defines the record. Its Use says whether the disk is new to the VM (Added), or was
// removed and is back (Returned). Its Epoch names the time in which the VM last wrote the image.
// The ledger is the host's note of an unfinished copy or takeover.

// fileState is what the file at a disk's path is, compared with its record.
type fileState uint8

const (
	fileInUse  fileState = iota // a QEMU of this colod has it open, or the disk is only read
	fileAsLeft                  // as the last QEMU left it, whose end colod has seen
	// fileUnseen says that colod has not seen the last QEMU end, or that the image is a device from
	// before the host's boot.
	fileUnseen
	fileMoved    // another file in another place, with the recorded time
	fileChanged  // written by something other than the VM
	fileReplaced // another file
	fileMissing
	fileAdded   // of a disk that the VM has not had here
	fileUnknown // its record is lost
)

// finding is the result of comparing the image of one disk with its record.
type finding struct {
	disk   *disk.Disk
	record record // with Disk and Use as they are now
	now    File
	state  fileState
	doubt  string // why the file may not be what the record describes
	// strange says why the VM must not start from the image unless an operator asks for that: the
	// image is another file, or plainly spoiled.
	strange string
}

// The doubts: why an image may not be what its record describes. They are sent to other hosts, so
// they name no path.
const (
	doubtUnknown  = "colod has no record of it"
	doubtMissing  = "it does not exist"
	doubtReplaced = "it is not the file that the VM used there last"
	doubtChanged  = identity.DoubtChanged
	doubtEmpty    = "no copy has filled it"
)

func (f *finding) isReplicated() bool { return f.disk.Kind == disk.Replicated }

// describe returns the image as it is reported to other hosts.
func (f *finding) describe() identity.Image {
	image := f.record.Image
	image.Doubt = f.doubt
	return image
}

// examine compares the images with their records. The caller holds mu.
func (b *Book) examine() []finding {
	all := make([]finding, len(b.Layout.Disks))
	for i, now := range Stat(b.Layout) {
		f := finding{disk: &b.Layout.Disks[i], now: now}
		f.record = b.findRecord(i, now)
		if f.doubt = f.record.Doubt; f.isReplicated() && !b.inUse {
			f.state = b.classifyFile(&f)
			b.judgeFile(&f)
		}
		all[i] = f
	}
	return all
}

// findRecord returns the record of the image that is disk i now. An image keeps its record under
// another path, and while it is not among the VM's disks.
func (b *Book) findRecord(i int, now File) record {
	path, files := b.Layout.Disks[i].Path, b.note.Files
	isOf := func(r record) bool { return r.Path == path || r.Is(now) }
	others := slices.Concat(files, b.note.Removed)
	at := slices.IndexFunc(others, isOf)
	switch {
	// The record in the disk's own place counts, unless the file belongs to another record.
	case i < len(files) && (isOf(files[i]) || at < 0):
		r := files[i]
		if !isOf(r) && r.isDevice() {
			r.File = File{Inode: r.Inode, Modified: 1} // so that no other device passes for it
		}
		return r
	// The disk was removed from the VM, and is back in the same place.
	case i >= len(files) && at >= 0 && others[at].Disk == i:
		r := others[at]
		r.Use = identity.Returned
		return r
	// This host has had the VM, but without this disk.
	case files != nil && i >= len(files):
		return record{Disk: i, Use: identity.Added}
	}
	return record{Disk: i}
}

// hasRecordedTime reports whether a file looks as its last QEMU left it.
func (r *record) hasRecordedTime(now File) bool {
	return !r.Open && now.Modified == r.Modified && now.Length >= r.Length
}

// classifyFile compares the file at a disk's path with its record. No QEMU of this colod has the
// file open.
//
// A host that has lost power during a copy has no lease, so a later write to its image goes
// unnoticed. The next copy may overwrite that image if it is still the same file.
func (b *Book) classifyFile(f *finding) fileState {
	r, now := &f.record, f.now
	isElsewhere := r.Path != f.disk.Path || r.Device != now.Device
	switch {
	case now.Inode == 0:
		return fileMissing
	case r.Use == identity.Added:
		return fileAdded
	case r.Inode == 0:
		return fileUnknown
	case !r.MayBe(now) && isElsewhere && r.hasRecordedTime(now):
		return fileMoved
	case !r.MayBe(now):
		return fileReplaced
	case now.isDevice():
		return b.classifyDevice(f)
	case r.hasRecordedTime(now):
		return fileAsLeft
	// The file was touched after its QEMU had ended, was set back to an older state, or was written
	// later than a QEMU whose end colod missed can have written it.
	case !r.Open, now.Modified < r.Modified, b.WasChanged():
		return fileChanged
	}
	return fileUnseen
}

// classifyDevice is classifyFile for a block device. A changed seal proves a write. An equal seal
// covers only the device's beginning, so it is trusted only within one boot of the host, and for
// the same device node.
func (b *Book) classifyDevice(f *finding) fileState {
	switch r := &f.record; {
	case r.Seal == "":
		return fileUnseen
	case r.Seal != readSeal(f.disk.Path):
		return fileChanged
	case r.Boot != b.boot, !r.Is(f.now):
		return fileUnseen
	}
	return fileAsLeft
}

// judgeFile sets f.doubt and f.strange from the file's state.
func (b *Book) judgeFile(f *finding) {
	r, replaced := &f.record, f.disk.Path+" is not the file that the VM used here last"
	switch {
	case f.state == fileMissing:
		if f.strange = f.disk.Path + " does not exist"; r.Use != identity.Added {
			f.doubt = doubtMissing
		}
	case f.state == fileUnknown:
		// If only the record is lost, the host's history still vouches for the image.
		if f.doubt = doubtUnknown; r.Epoch == "" || isBlank(f.disk) {
			f.strange = replaced
		}
	case f.state == fileReplaced:
		f.doubt, f.strange = doubtReplaced, replaced
	// The file is the recorded one, but the record says that it does not hold the VM's disk.
	case r.Doubt == doubtEmpty, r.Doubt == doubtReplaced:
		f.strange = replaced
	case f.state != fileAsLeft:
		// A QEMU that an earlier colod has left running still writes the image. That change is the
		// VM's own, and raises no doubt.
		isLeftRunning := func() bool { return r.Open && b.Layout.InUse() }
		if f.strange = findSpoil(f); f.strange != "" || f.state == fileChanged && !isLeftRunning() {
			f.doubt = doubtChanged
		}
	}
}

func isBlank(d *disk.Disk) bool {
	blank, _ := d.Blank() // an image that cannot be read does not count as blank
	return blank
}

// findSpoil says what is plainly wrong with an image that is still the same file; "" if nothing is.
func findSpoil(f *finding) string {
	switch d := f.disk; {
	case f.record.Used && isBlank(d):
		return d.Path + " is empty"
	case f.record.Used && d.Headless():
		return d.Path + " is no longer a qcow2 image"
	case f.now.Length < f.record.Length:
		return fmt.Sprintf("%s has %d bytes, and had %d when the VM used it", d.Path, f.now.Length, f.record.Length)
	}
	return ""
}

// Worth holds the objections to a start from the images that follow from the files alone. It
// converts to pair.Images, which explains the fields.
type Worth struct {
	Lost     string // why these are not the images on which the VM ran last; "" if they are
	Restored bool   // they hold data, but are other files or spoiled
	Useless  bool   // nothing can be started from them
}

// Examine looks at the images again, and publishes what it finds. ran says that the VM has run
// before: a new VM may begin with any image.
func (b *Book) Examine(ran bool) Worth {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.examine()
	if slices.ContainsFunc(all, func(f finding) bool { return f.doubt == doubtChanged }) && b.Layout.InUse() {
		// A QEMU that runs without colod is to be adopted, whatever other hosts have.
		for i := range all {
			all[i].doubt = ""
		}
	}
	if b.publish(all); !ran {
		all = nil
	}
	return b.findWorth(all)
}

// findWorth returns the gravest objection: that of the ledger, then a missing, unreadable or empty
// image, and then any other strange one.
func (b *Book) findWorth(all []finding) (w Worth) {
	if err := b.Layout.Usable(); err != nil {
		return Worth{Lost: toSentence(err), Useless: errors.Is(err, disk.ErrUnfinished) && !b.Layout.KeepsFormer()}
	}
	for _, f := range all {
		if f.strange == "" {
			continue
		}
		switch blank, err := f.disk.Blank(); {
		case errors.Is(err, fs.ErrNotExist):
			return Worth{Lost: f.disk.Path + " does not exist", Useless: true}
		case err != nil:
			return Worth{Lost: toSentence(err)}
		case blank:
			return Worth{Lost: f.disk.Path + " is empty"}
		}
		w = Worth{Lost: f.strange, Restored: true}
	}
	return w
}

func toSentence(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

// ListStrange reports for each disk whether its image is absent, unknown, another file or spoiled.
func (b *Book) ListStrange() []bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return listStrange(b.examine())
}

func listStrange(all []finding) []bool {
	strange := make([]bool, len(all))
	for i, f := range all {
		strange[i] = f.strange != "" || f.isReplicated() && f.record.Use == identity.Added
	}
	return strange
}

// AreAsLeft reports whether colod saw the last QEMU end, and no image was written since.
func (b *Book) AreAsLeft() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !slices.ContainsFunc(b.examine(), func(f finding) bool {
		return f.record.Open || f.doubt != "" || f.record.Use != identity.InUse || !f.record.Is(f.now) || f.record.Device != f.now.Device
	})
}
