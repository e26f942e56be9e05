package vmimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"colod/coordinator/host/preflight"
	"colod/coordinator/host/vmfiles"
	"colod/internal/util/usertext"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file inspects the sources of a VM's disks, CDs and UEFI variables, and copies them. A disk's
// part says where an archive holds its image, and a packed part must be unpacked before it can be
// inspected (part.go). A foreign VM comes from another hypervisor than KVM, and differs adds a
// warning for the user (machine.go).

// Fill looks at the source of each disk and CD, and chooses where its copy goes: DIR/NAME.qcow2,
// DIR/NAME-vdb.qcow2 and so on. Nothing is written.
func (m *Machine) Fill(ctx context.Context, dir string) error {
	if len(m.Disks) > disk.MaxDisks {
		return errManyDisks
	}
	for i := range m.Disks {
		d := &m.Disks[i]
		if err := d.there(); err != nil {
			return err
		}
		if d.part == nil || !d.part.packed { // what an archive says of a packed one is checked when it is unpacked
			if err := m.fillDisk(ctx, d); err != nil {
				return fmt.Errorf("disk %s: %w", d.Target, err)
			}
		}
		name := m.files()
		if i > 0 {
			name += fmt.Sprintf("-vd%c", 'a'+rune(i))
		}
		d.Path = filepath.Join(dir, name+".qcow2")
	}
	m.lookInside(ctx)
	m.fitDiskNumbers()
	if !m.Windows && (m.foreign || len(m.Disks) > 0 && slices.Contains([]string{"vmdk", "vdi", "vhdx", "vpc"}, m.Disks[0].Format)) {
		m.differs("the image is from another hypervisor: the VM needs the drivers virtio_pci, virtio_blk or virtio_scsi, and virtio_net " +
			"in its initial RAM disk (docs/existing-vms.md, Another hypervisor)")
	}
	if err := m.fillCDROMs(ctx, dir); err != nil {
		return err
	}
	if err := m.fillFirmware(ctx, dir); err != nil || m.InUse {
		return err
	}
	return m.rejectRunning(ctx)
}

// fillDisk is Fill for the source of one disk.
func (m *Machine) fillDisk(ctx context.Context, d *Disk) error {
	if err := rejectVMDKPart(resolved(d.Source)); err != nil {
		return err
	}
	img, err := inspectDisk(ctx, d.Source, d.part, d.Format, m.InUse)
	if err == nil {
		err = m.rejectNamedFiles(d, img)
	}
	if err == nil {
		err = d.described.compare(img.chain)
	}
	if err == nil {
		err = img.whole(ctx)
	}
	if err == nil {
		err = m.compareCapacity(d, img)
	}
	if err != nil {
		return err
	}
	d.files, d.Format, d.Size = img.files, img.Format, (img.Size+1023)&^1023 // the configuration has no smaller unit
	if d.wanted > 0 && d.wanted < d.Size {
		return fmt.Errorf("the image has %s, and a disk cannot be made smaller: choose --disk %[1]s or more", usertext.FormatExactSize(uint64(d.Size)))
	}
	d.Size = max(d.Size, d.wanted)
	if err := d.rejectOldState(); err != nil {
		return err
	}
	if len(img.Others) > 0 {
		m.differs("disk %s also gets the content of the files that its image names: %s", d.Target, strings.Join(img.Others, ", "))
	}
	if len(img.Snapshots) > 0 {
		m.differs("the snapshots within the image of disk %s are not copied: %s", d.Target, strings.Join(img.Snapshots, ", "))
	}
	return nil
}

// rejectNamedFiles refuses an image that names files which may not belong to it. Nobody can confirm
// those of a disk that another hypervisor's description names.
func (m *Machine) rejectNamedFiles(d *Disk, img *Image) error {
	doubt := new(doubtError)
	switch {
	case !m.foreign || d.Named:
	case img.Backing != "":
		return fmt.Errorf("image %s has only what was written since a snapshot, and needs %s: delete the VM's snapshots in VMware "+
			"first, which merges them, or import this image without its description", img.Path, img.Backing)
	case errors.As(img.Doubt, &doubt):
		return fmt.Errorf("image %s has its data in %s, which is no .vmdk file in its directory: put the file itself next to it, not a link",
			img.Path, doubt.file)
	}
	return img.Doubt
}

// compareCapacity compares an image with what the description of its appliance says. A raw image
// that was cut off looks like a smaller disk.
func (m *Machine) compareCapacity(d *Disk, img *Image) error {
	switch {
	case img.Size > d.Size-1024:
	case img.Format == "raw" && img.Size < d.fileSize:
		return fmt.Errorf("image %s is incomplete: it has %d bytes, and its description says %d; copy it again", d.Title(), img.Size, d.fileSize)
	default:
		m.differs("disk %s gets the size of its image, %s, and the description says %s: colod enlarges it if you raise its size",
			d.Target, usertext.FormatMiB(img.Size), usertext.FormatMiB(d.Size))
	}
	return nil
}

func (m *Machine) files() string { return cmp.Or(m.Files, m.Name) }

// there says how to make the source appear, if that is known. A volume of LVM is not there while no
// VM uses it.
func (d *Disk) there() error {
	if _, err := os.Stat(d.Source); d.Wake != "" && errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("disk %s: %s is not active: %s", d.Target, d.Source, d.Wake)
	}
	return nil
}

// fillCDROMs is Fill for the CDs: DIR/NAME-cdrom.iso, DIR/NAME-cdrom2.iso and so on. One whose
// image is gone, as that of an installation may be, is left out.
func (m *Machine) fillCDROMs(ctx context.Context, dir string) error {
	var there []Disk
	for _, d := range m.CDROMs {
		size, err := qmp.CDROMSize(d.Source)
		if e := new(qmp.HostFileError); errors.As(err, &e) {
			m.differs("CD %s is not carried over: %s", d.Target, e.What)
			continue
		}
		number := ""
		if len(there) > 0 {
			number = fmt.Sprint(len(there) + 1)
		}
		if len(there) == qmp.MaxCDROMs {
			return fmt.Errorf("the VM has more than %d CDs, which is the most that colod supports", qmp.MaxCDROMs)
		}
		d.Size = size
		if err := m.fillCD(ctx, &d); err != nil {
			return fmt.Errorf("CD %s: %w", d.Target, err)
		}
		if d.Path = filepath.Join(dir, m.files()+"-cdrom"+number+".iso"); m.isNew {
			d.Path = vmfiles.NameOwnCD(m.Disks[0].Path, len(there))
		}
		there = append(there, d)
	}
	m.CDROMs = there
	return nil
}

// fillCD looks at the image of one CD. The VM gets a raw copy, so an image in another format is
// converted.
func (m *Machine) fillCD(ctx context.Context, d *Disk) error {
	if d.Format != "raw" {
		img, err := inspect(ctx, d.Source, nil, d.Format, true) // VMs only read it
		if err == nil {
			err = cmp.Or(img.Doubt, d.described.compare(img.chain))
		}
		if err != nil {
			return err
		}
		if d.Format = img.Format; d.Format != "raw" {
			d.files, d.Size = img.files, img.Size
			if len(img.Others) > 0 {
				m.differs("CD %s also gets the content of the files that its image names: %s", d.Target, strings.Join(img.Others, ", "))
			}
			if err := img.whole(ctx); err != nil {
				return err
			}
			return refuseCD(preflight.CheckCDContent(d.Source, img.reader(ctx, true), img.Size))
		}
	}
	return refuseCD(preflight.CheckCD(d.Source))
}

// fillFirmware is Fill for the UEFI variables, which go to DIR/NAME-vars.fd. The variables of a VM
// that was never started are not there yet.
func (m *Machine) fillFirmware(ctx context.Context, dir string) error {
	var size int64
	for i := range m.NVRAM {
		d := &m.NVRAM[i]
		if err := d.there(); err != nil {
			return err
		}
		if _, err := os.Stat(d.Source); errors.Is(err, fs.ErrNotExist) {
			m.differs("the UEFI variables in %s do not exist on this host: the VM gets new ones, and boots \\EFI\\BOOT\\BOOTX64.EFI of its disk", d.Source)
			m.NVRAM = nil
			break
		}
		if d.part != nil && d.part.packed {
			d.Path, size = filepath.Join(dir, m.files()+"-vars.fd"), d.Only
			d.Size = size
			continue
		}
		img, err := inspect(ctx, d.Source, d.part, d.Format, m.InUse)
		if err == nil {
			err = img.Doubt
		}
		if err != nil {
			return fmt.Errorf("UEFI variables: %w", err)
		}
		d.files, d.Format, d.Size, d.Path = img.files, img.Format, img.Size, filepath.Join(dir, m.files()+"-vars.fd")
		if d.Only > 0 {
			d.Size = min(d.Size, d.Only)
		}
		size = d.Size
	}
	if !m.UEFI {
		return nil
	}
	if _, err := qmp.FindFirmware(size); err != nil {
		m.differs("the VM cannot start yet: %v", err)
	}
	return nil
}

// CopyDisks copies all disks and CDs, which Fill has looked at. If one cannot be copied, none of
// the copies stays.
func (m *Machine) CopyDisks(ctx context.Context, progress Progress) error {
	if err := m.BeginCopies(ctx, progress); err != nil {
		return err
	}
	return m.KeepCopies()
}

// BeginCopies is CopyDisks up to the names of the copies: KeepCopies gives them theirs. What is
// left of them when the host fails before is removed by the next attempt.
func (m *Machine) BeginCopies(ctx context.Context, progress Progress) error {
	for _, d := range m.all() {
		if err := removeLeft(d.Path + unfinished); err != nil {
			return err
		}
	}
	sources := m.sourceStates()
	if err := m.rejectRunning(ctx); err != nil {
		return err
	}
	if err := m.fits(ctx); err != nil {
		return err
	}
	defer m.release()
	if err := m.unpack(ctx, progress); err != nil {
		return err
	}
	if err := m.rejectHibernated(ctx); err != nil {
		return err
	}
	for _, list := range []struct {
		what, format string
		from         []Disk
	}{{"disk", "qcow2", m.Disks}, {"CD", "raw", m.CDROMs}, {"UEFI variables", "raw", m.NVRAM}} {
		for _, d := range list.from {
			now := d
			now.Doing = "copying"
			if list.format == "qcow2" {
				if need, _, err := d.Room(ctx, filepath.Dir(d.Path)); err == nil {
					now.Size = need
				}
			}
			c, err := copyAs(ctx, list.format, d.image(), d.Path, func(share float64) { progress(now, share) })
			if err != nil {
				return errors.Join(fmt.Errorf("%s %s: %w", list.what, d.Target, err), m.Forget())
			}
			m.copies = append(m.copies, c)
		}
	}
	if err := m.rejectChanged(ctx, sources); err != nil {
		return errors.Join(err, m.Forget())
	}
	return nil
}

// KeepCopies gives the copies their names. If one cannot have it, none of them stays.
func (m *Machine) KeepCopies() error {
	for _, c := range m.copies {
		if err := c.keep(); err != nil {
			return errors.Join(err, m.Forget())
		}
	}
	return nil
}

// all are the disks, CDs and UEFI variables.
func (m *Machine) all() []Disk { return slices.Concat(m.Disks, m.CDROMs, m.NVRAM) }

// Left is the room that interrupted attempts to make these copies take, and which BeginCopies gives
// back, in bytes.
func (m *Machine) Left() (bytes int64) {
	for _, d := range m.all() {
		if f, _ := left(d.Path + unfinished); f != nil {
			if st, err := f.Stat(); err == nil {
				bytes += st.Sys().(*syscall.Stat_t).Blocks * 512
			}
			f.Close()
		}
	}
	return bytes
}

// unpack prepares the disks, and finds out what those that were packed are.
func (m *Machine) unpack(ctx context.Context, progress Progress) error {
	if m.prepare == nil {
		return nil
	}
	dir := filepath.Dir(m.Disks[0].Path)
	if err := makeDir(dir); err != nil {
		return err
	}
	if err := m.prepare(ctx, dir, progress); err != nil {
		return err
	}
	for i := range m.Disks {
		d := &m.Disks[i]
		if d.part == nil || !d.part.packed {
			continue
		}
		img, err := inspectDisk(ctx, d.Source, d.part, d.Format, false)
		if err == nil {
			err = img.whole(ctx)
		}
		if err != nil {
			return fmt.Errorf("disk %s: %w", d.Target, err)
		}
		short := img.Format == "raw" && img.Size <= d.Size-1024 // as without its last chunks; other formats find that out
		if d.Format = img.Format; short || img.Size > d.Size {
			return fmt.Errorf("disk %s has %d bytes, and its description says %d: copy all its files again, or export the VM again",
				d.Target, img.Size, d.Size)
		}
	}
	return nil
}

// fits asks before anything is written whether there is room for all disks.
func (m *Machine) fits(ctx context.Context) error {
	var all int64
	for _, d := range m.Disks {
		need, free, err := d.Room(ctx, filepath.Dir(d.Path))
		if err != nil {
			return fmt.Errorf("disk %s: %w", d.Target, err)
		}
		all += need
		if err := fits(all, free, "the import of "+m.Name, filepath.Dir(d.Path)); err != nil {
			return err
		}
	}
	return nil
}

// release gives the room back that unpacked disks take.
func (m *Machine) release() {
	for _, d := range slices.Concat(m.Disks, m.NVRAM) {
		if d.part != nil && d.part.file != nil {
			d.part.file.Close()
			d.part.file = nil
		}
	}
}

// Room is what a copy of the disk needs, and what a directory's file system has free, in bytes.
func (d Disk) Room(ctx context.Context, dir string) (need, free int64, err error) {
	return d.image().room(ctx, dir)
}

// SameAsCopy fails if the VM sees other content on the copy than on the source.
func (d Disk) SameAsCopy(ctx context.Context) error {
	if d.part != nil && d.part.packed {
		return fmt.Errorf("%s is packed, and cannot be compared with its copy", d.Title())
	}
	options, name := d.image().named()
	may := d.image().reading()
	may.Read = append(may.Read, d.Path)
	_, err := run(ctx, nil, may, append(append([]string{"compare", "-F", "qcow2"}, options...), name, d.Path)...)
	return err
}

// Forget removes the copies that were made.
func (m *Machine) Forget() error {
	var errs []error
	for _, c := range m.copies {
		errs = append(errs, c.drop())
	}
	m.copies = nil
	return errors.Join(errs...)
}
