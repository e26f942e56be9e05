package vmimport

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/encoding/unicode"

	"colod/internal/util/lazyre"
	"colod/qmp"
)

// This file refuses to import an image that is only a piece of a disk, or whose newer data are in a
// snapshot file of VMware, VirtualBox, Hyper-V or libvirt. A checkpoint is here Hyper-V's word for
// a snapshot.

// rejectOldState refuses a disk that has a snapshot file. After a snapshot the hypervisor writes to
// the new file only, so the disk itself looks whole and has the data from before.
func (d *Disk) rejectOldState() error {
	if st, err := os.Stat(d.Source); err != nil || !st.Mode().IsRegular() || d.part != nil {
		return nil //nolint:nilerr // only files have others beside them
	}
	for _, image := range slices.Compact([]string{d.Source, resolved(d.Source)}) {
		isNewer, cure := d.snapshotTest(image)
		if isNewer == nil {
			continue
		}
		for _, file := range neighbours(image) {
			if isNewer(file) {
				return fmt.Errorf("image %s has the data from before a snapshot, and the newer data are in %s: %s. "+
					"To import the old data, move that file to another directory", d.Source, file, cure)
			}
		}
	}
	return nil
}

// anyExtent is the end of the name of a file with data of a VMDK whose descriptor is a file of its
// own.
var anyExtent = lazyre.New(`(?i)-(flat|[fs]\d{3}|delta|sesparse)\.vmdk$`)

var extentLine = lazyre.New(`(?m)^\s*(?:RW|RDONLY)\s+\d+\s`)

// rejectVMDKPart refuses one of the files of a split disk, and the data file of a snapshot.
// qemu-img takes them for whole disks, or fails without a cause.
func rejectVMDKPart(image string) error {
	whole := anyExtent().ReplaceAllString(image, ".vmdk")
	if whole == image {
		return nil
	}
	text, _, _ := bytes.Cut(firstBytes(whole, 1<<20), []byte{0})
	if bytes.Contains(text, []byte(`"`+filepath.Base(image)+`"`)) &&
		(len(extentLine().FindAll(text, 2)) > 1 || descriptorOf(whole)["parentFileNameHint"] != "") {
		return fmt.Errorf("image %s is only a part of a disk: import %s", image, whole)
	}
	return nil
}

// snapshotTest returns how the image's hypervisor marks a snapshot file of it, and what to do about
// one.
func (d *Disk) snapshotTest(image string) (isNewer func(file string) bool, cure string) {
	switch {
	case d.Format == "vmdk" || flatExtent().MatchString(image):
		return vmdkSnapshotOf(flatExtent().ReplaceAllString(image, ".vmdk")),
			"delete the VM's snapshots in VMware or VirtualBox first, which merges them"
	case d.Format == "vhdx" || d.Format == "vpc":
		return hyperVSnapshotOf(image),
			"delete the VM's checkpoints in Hyper-V first, or merge that file with Merge-VHD if Hyper-V shows none"
	case d.Format == "vdi":
		return vdiSnapshotOf(image), "delete the VM's snapshots in VirtualBox first, which merges them"
	case d.Named: // a domain names the present image, and virsh blockcommit leaves the old overlay behind
		return overlayOf(image), "import that file, with --format qcow2"
	}
	return nil, ""
}

// neighbours are the other files in the image's directory, and in VirtualBox's Snapshots below it.
func neighbours(image string) (all []string) {
	self, _ := os.Stat(image) // the caller has seen it
	for _, dir := range []string{filepath.Dir(image), filepath.Join(filepath.Dir(image), "Snapshots")} {
		entries, _ := os.ReadDir(dir) // most have no Snapshots
		for _, e := range entries {
			file := filepath.Join(dir, e.Name())
			if st, err := os.Stat(file); err == nil && st.Mode().IsRegular() && !os.SameFile(st, self) {
				all = append(all, file)
			}
		}
	}
	return all
}

// stem is the name of a file without directory and extension.
func stem(file string) string { return strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)) }

// firstBytes returns up to n bytes of a file, and none of one that cannot be read.
func firstBytes(file string, n int64) []byte {
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, n))
	return head
}

// descriptorSize covers a VMDK's descriptor, which a sparse file has in its sectors 1 to 20.
const descriptorSize = 21 * 512

var descriptorLine = lazyre.New(`(?m)^(parentFileNameHint|ddb\.uuid\.image|ddb\.uuid\.parent)\s*=\s*"([^"\n]*)"`)

// descriptorOf returns the keys of a VMDK's descriptor that link a snapshot to its parent.
func descriptorOf(file string) map[string]string {
	keys := map[string]string{}
	for _, m := range descriptorLine().FindAllSubmatch(firstBytes(file, descriptorSize), -1) {
		keys[string(m[1])] = string(m[2])
	}
	return keys
}

func vmdkSnapshotOf(image string) func(string) bool {
	id := descriptorOf(image)["ddb.uuid.image"]
	numbered := regexp.MustCompile(`^` + regexp.QuoteMeta(strings.ToValidUTF8(stem(image), "\ufffd")) + `-\d{6}$`)
	return func(file string) bool {
		if ending(file) != "vmdk" || flatExtent().MatchString(file) {
			return false
		}
		keys := descriptorOf(file)
		if parent := keys["parentFileNameHint"]; parent != "" {
			return strings.EqualFold(path.Base(strings.ReplaceAll(parent, `\`, "/")), filepath.Base(image))
		}
		if strings.Trim(id, "0-") != "" && keys["ddb.uuid.parent"] == id {
			return true
		}
		// ESXi has the data in a file of their own, which may have been copied without its
		// descriptor.
		return numbered.MatchString(strings.TrimSuffix(strings.TrimSuffix(stem(file), "-delta"), "-sesparse")) && !hasOwnDescriptor(file)
	}
}

// hasOwnDescriptor reports whether the descriptor of a snapshot's data file is there to name its
// parent.
func hasOwnDescriptor(file string) bool {
	name := strings.TrimSuffix(strings.TrimSuffix(stem(file), "-delta"), "-sesparse")
	return descriptorOf(filepath.Join(filepath.Dir(file), name+".vmdk"))["parentFileNameHint"] != ""
}

// checkpointSuffix is what Hyper-V adds to the name of a disk for the file of a checkpoint.
var checkpointSuffix = lazyre.New(`(?i)([_-](\{?[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\}?|AutoRecovery))+$`)

func hyperVSnapshotOf(image string) func(string) bool {
	// The parent locator has the parent's path in UTF-16. It is in the first MiBs of the file.
	const locatorWithin = 4 << 20
	parent, _ := unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewEncoder().Bytes([]byte(`\` + filepath.Base(image)))
	return func(file string) bool {
		if e := ending(file); e != "avhdx" && e != "avhd" {
			return false
		}
		return strings.EqualFold(checkpointSuffix().ReplaceAllString(stem(file), ""), stem(image)) ||
			len(parent) > 0 && bytes.Contains(firstBytes(file, locatorWithin), parent)
	}
}

func vdiSnapshotOf(image string) func(string) bool {
	const ownID, parentID, idSize = 0x188, 0x1a8, 16 // in the header
	own := firstBytes(image, 512)
	return func(file string) bool {
		if ending(file) != "vdi" || len(own) < 512 {
			return false
		}
		head := firstBytes(file, 512)
		return len(head) == 512 && [idSize]byte(head[parentID:]) == [idSize]byte(own[ownID:]) && [idSize]byte(own[ownID:]) != [idSize]byte{}
	}
}

// overlayOf recognises a qcow2 snapshot, such as web1.snap1 of web1.qcow2. Overlays with unrelated
// names are other VMs, and the image is their template.
func overlayOf(image string) func(string) bool {
	return func(file string) bool {
		rest, ok := strings.CutPrefix(filepath.Base(file), stem(image))
		if !ok || strings.IndexAny(rest, ".-_") != 0 || ending(file) == "raw" {
			return false
		}
		return slices.ContainsFunc(qmp.BasedOn([]string{file}, nil), func(base string) bool { return resolved(base) == resolved(image) })
	}
}
