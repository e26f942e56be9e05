package vmimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"

	"colod/qmp/disk"
)

// This file finds the disks of an OVF appliance, their order and their files. An item is a piece of
// hardware in the description (ovf_hardware.go), and a member is one file of the appliance
// (appliance.go). A part is an image that is no file of its own (part.go). The variable host holds
// an item's HostResource, which names the disk's entry or file.

// diskFiles are the files of one disk.
type diskFiles struct {
	name   string
	pieces []member
	gzip   bool
	part   *part // that has to be unpacked; nil if there is nothing to do
	limit  int64 // bytes at which unpacking stops
}

// ovfDisk is a disk with its place: the first controller of its kind, its own controller's number
// and position in the description, and its address there.
type ovfDisk struct {
	source
	place [4]int64
}

// disks finds the image of each disk. The VM numbers the disks by controller and place.
func (o *ovf) disks(items []item) error {
	var all []ovfDisk
	used := map[*element]bool{}
	boot := o.bootOrder()
	for _, i := range items {
		if !i.isDisk() {
			continue
		}
		if len(all) == disk.MaxDisks {
			return errManyDisks
		}
		k := placeDisk(i, items)
		entry := o.diskEntry(i)
		used[entry] = true // several items may name one entry, and each gets a copy
		var err error
		if k.Disk, err = o.image(i, entry); err != nil {
			return err
		}
		if err := o.checkDisk(k.Target, i, items, entry); err != nil {
			return err
		}
		if k.bus == "nvme" {
			k.Was = fmt.Sprintf("nvme%dn1", k.place[3])
		}
		k.boot = uint(slices.Index(boot, i.id()) + 1)
		k.readOVirt(i, entry)
		all = append(all, k)
	}
	if len(all) == 0 {
		return errors.New("it has no disk")
	}
	for _, entry := range o.envelope.all("DiskSection", "Disk") {
		if !used[entry] {
			o.differs("disk %s, which is not attached to the VM, is not carried over", entry.attribute("diskId"))
		}
	}
	slices.SortStableFunc(all, func(a, b ovfDisk) int { return slices.Compare(a.place[:], b.place[:]) })
	var sources []source
	for _, k := range all {
		sources = append(sources, k.source)
	}
	if len(boot) > 0 && !slices.ContainsFunc(sources, func(k source) bool { return k.boot > 0 }) {
		o.differs("the appliance's boot order names none of its disks: the VM boots from disk %s", sources[0].Target)
	}
	o.bus(bootFirst(sources), false)
	return nil
}

// placeDisk finds the controller of a disk. Disks without one come last.
func placeDisk(i item, items []item) ovfDisk {
	k := ovfDisk{source{bus: "scsi"}, [4]int64{math.MaxInt64}}
	at := slices.IndexFunc(items, func(c item) bool { return i["parent"] != "" && c.id() == i["parent"] })
	if at < 0 {
		return k
	}
	controller := items[at]
	first := slices.IndexFunc(items, func(c item) bool { return c.kind() == controller.kind() })
	bus, _ := number(cmp.Or(controller["address"], controller["busnumber"])) // one without a number comes first
	place, _ := number(i["addressonparent"])
	k.place = [4]int64{int64(first), bus, int64(at), place}
	switch {
	case strings.Contains(strings.ToLower(controller["resourcesubtype"]), "nvme"):
		k.bus = "nvme"
	case controller.kind() == kindIDE:
		k.bus = "ide"
	case controller.kind() == kindStorage:
		k.bus = "sata"
	}
	return k
}

// readOVirt reads bus and boot order as oVirt writes them.
func (k *ovfDisk) readOVirt(i item, entry *element) {
	if entry != nil && strings.EqualFold(entry.attribute("disk-interface"), "virtio") {
		k.bus = "virtio"
	}
	if order, _ := number(i["bootorder"]); order > 0 {
		k.boot = uint(order)
	} else if k.boot == 0 && entry != nil && isTrue(entry.attribute("boot")) {
		k.boot = maxItems
	}
}

// bootOrder returns the InstanceIDs of the devices that the VM boots from: those in the standard's
// BootDeviceSection, or in VMware's BootOrderSections.
func (o *ovf) bootOrder() (ids []string) {
	for _, section := range o.sections("BootDeviceSection") {
		section.walk(func(e *element) {
			if id := e.text("InstanceID"); id != "" && strings.Contains(e.kind(), "BootSource") {
				ids = append(ids, id)
			}
		})
	}
	for _, section := range o.sections("BootOrderSection") {
		if id := section.attribute("instanceId"); id != "" {
			ids = append(ids, id)
		}
	}
	return ids
}

// diskEntry is the entry of DiskSection that an item names as ovf:/disk/ID; nil if there is none.
func (o *ovf) diskEntry(i item) *element {
	if host := i["hostresource"]; host != "" && !namesFile(host) {
		for _, entry := range o.envelope.all("DiskSection", "Disk") {
			if id := entry.attribute("diskId"); id == path.Base(host) || id != "" && strings.HasSuffix(host, "disk/"+id) {
				return entry
			}
		}
	}
	return nil
}

// namesFile reports whether a host resource is ovf:/file/ID.
func namesFile(host string) bool {
	return strings.TrimPrefix(path.Base(path.Dir(host)), "ovf:") == "file"
}

// image is the disk of an item. One without a file is empty.
func (o *ovf) image(i item, entry *element) (Disk, error) {
	host := i["hostresource"]
	d := Disk{Target: path.Base(host), Source: o.files.path}
	var file, capacity, unit string
	switch {
	case namesFile(host):
		return d, o.reference(&d, path.Base(host))
	case entry != nil && entry.attribute("parentRef") != "":
		return d, fmt.Errorf("disk %s is the snapshot of another one: delete the VM's snapshots, and export it again", d.Target)
	case entry != nil:
		file, capacity, unit = entry.attribute("fileRef"), entry.attribute("capacity"), entry.attribute("capacityAllocationUnits")
	case host == "" && i["virtualquantity"] != "":
		d.Target, capacity, unit = i.name(), i["virtualquantity"], i.unit()
	case len(o.sections("SharedDiskSection")) > 0:
		return d, refuseShared(host, "SharedDiskSection")
	default:
		return d, fmt.Errorf("disk %q is not among its disks (DiskSection)", cmp.Or(host, i.name()))
	}
	quantity := capacity
	if key, ok := strings.CutPrefix(capacity, "${"); ok {
		quantity = o.property(strings.TrimSuffix(key, "}"))
	}
	size, err := amount(quantity, unit)
	if err != nil || size == 0 {
		return d, fmt.Errorf("disk %s: its capacity %q %s is no size: write a number there", d.Target, capacity, unit)
	}
	d.Size = (size + 1023) &^ 1023
	if file == "" {
		d.part = &part{name: d.Target, size: d.Size, blank: true}
		return d, nil
	}
	return d, o.reference(&d, file)
}

// reference gives a disk the file with this ID. oVirt writes a directory in front of the ID.
func (o *ovf) reference(d *Disk, id string) error {
	files := o.envelope.all("References", "File")
	for _, want := range []string{id, path.Base(id)} {
		if at := slices.IndexFunc(files, func(f *element) bool { return f.attribute("id") == want }); at >= 0 {
			return o.find(d, files[at])
		}
	}
	return fmt.Errorf("disk %s: its file %q is not among the files of the appliance (References)", d.Target, id)
}

// find looks where the files of a disk are. In place of one that is split or compressed, qemu-img
// gets one that was unpacked.
func (o *ovf) find(d *Disk, file *element) error {
	name, compression, chunk := file.attribute("href"), file.attribute("compression"), file.attribute("chunkSize")
	if strings.Contains(name, "://") {
		return fmt.Errorf("disk %s is at %s, and colod fetches nothing: put the file next to the description, and write only its name there (ovf:href)", d.Target, name)
	}
	name = o.files.called(name)
	// An image is larger than its disk by its tables, and by blocks that are used in part.
	k := diskFiles{name: name, gzip: compression == "gzip", limit: d.Size + d.Size/4 + 32<<20}
	d.fileSize, _ = number(file.attribute("size")) // it is optional
	if compression != "" && compression != "identity" && !k.gzip {
		return fmt.Errorf("disk %s is compressed by %q: unpack %s yourself, and take the attribute ovf:compression out of the "+
			"description", d.Target, compression, name)
	}
	var err error
	if chunk != "" && chunk != "0" {
		if k.pieces, err = o.files.chunks(name); len(k.pieces) == 1 {
			k.name = chunkName(name, 0)
		}
	}
	if len(k.pieces) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)) { // a small disk may have the attribute and be whole
		var m member
		m, err = o.files.find(name)
		k.pieces = []member{m}
	}
	if err != nil {
		return fmt.Errorf("disk %s: %w", d.Target, err)
	}
	switch first := k.pieces[0]; {
	case k.gzip || len(k.pieces) > 1 || first.sparse:
		k.part = &part{name: name, packed: true}
		for _, m := range k.pieces {
			k.part.size += m.stored
		}
		if d.part = k.part; d.Size == 0 {
			return fmt.Errorf("disk %s is compressed, and the description does not give its size", d.Target)
		}
	case o.files.dir != nil:
		d.Source = first.path
	default:
		d.part = &part{name: name, offset: first.offset, size: first.size}
	}
	o.images = append(o.images, k)
	return nil
}

// unpack compares the disks with the appliance's manifest, and unpacks those that are packed.
func (o *ovf) unpack(ctx context.Context, dir string, progress Progress) error {
	for _, k := range o.images {
		d := Disk{Source: o.files.path, part: &part{name: k.name}}
		for _, m := range k.pieces {
			d.Size += m.size
		}
		if k.part != nil && d.Size > k.limit { // before a checksum reads all holes of a sparse file
			return fmt.Errorf("unpack %s: %w", k.name, k.tooLarge())
		}
		var before int64
		tell := func(done int64) { progress(d, float64(before+done)/float64(max(d.Size, 1))) }
		d.Doing = "checking"
		for i, m := range k.pieces {
			name := k.name
			if len(k.pieces) > 1 {
				name = chunkName(name, i)
			}
			if err := o.files.sums.check(ctx, name, m, tell); err != nil {
				return err
			}
			before += m.size
		}
		if k.part == nil {
			continue
		}
		d.Doing, before = "unpacking", 0
		var err error
		if k.part.file, err = k.unpack(ctx, dir, tell); err != nil {
			return err
		}
	}
	return nil
}
