package vmimport

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// This file refuses to import disks that are in use, or that change while they are copied.

// shutDownFirst is the cure for the disk of a running VM.
const shutDownFirst = "a running VM uses it: shut that VM down first, and wait until it is off"

// sourceState is what shows that a file has changed.
type sourceState struct {
	file     string
	id       fileID
	size     uint64
	modified unix.StatxTimestamp
}

// fileID is the same for all names of a file, or of a block device.
type fileID struct{ major, minor, inode uint64 }

// stateOf does not wait for the server of a network file system unless current is set.
func stateOf(file string, current bool) (sourceState, bool) {
	flags := unix.AT_STATX_DONT_SYNC
	if current {
		flags = unix.AT_STATX_SYNC_AS_STAT
	}
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, file, flags, unix.STATX_BASIC_STATS, &st) != nil {
		return sourceState{}, false
	}
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		return sourceState{file: file, id: fileID{uint64(st.Rdev_major), uint64(st.Rdev_minor), 0}}, true
	}
	return sourceState{file, fileID{uint64(st.Dev_major), uint64(st.Dev_minor), st.Ino}, st.Size, st.Mtime}, true
}

// sourceStates looks at all files that the VM's disks and UEFI variables are copied from.
func (m *Machine) sourceStates() (all []sourceState) {
	for _, d := range slices.Concat(m.Disks, m.NVRAM) {
		for _, file := range append([]string{d.Source}, d.files...) {
			if s, ok := stateOf(file, true); ok {
				all = append(all, s)
			}
		}
	}
	return all
}

// rejectRunning refuses sources that anything may write while they are copied, because the copy
// would be torn. QEMU's locks do not show this: the QEMU of Proxmox VE takes none, nor do other
// hypervisors.
func (m *Machine) rejectRunning(ctx context.Context) error {
	if m.Stopped != nil {
		if err := m.Stopped(ctx); err != nil {
			return err
		}
	}
	if err := rejectSavedDomain(m.domain); err != nil {
		return err
	}
	files := map[fileID]string{}
	for _, s := range m.sourceStates() {
		files[s.id] = s.file
		if _, err := os.Stat(s.file + ".lck"); err == nil && ending(s.file) == "vmdk" {
			return fmt.Errorf("image %s: VMware has locked it, so its VM runs, or ran when the files were copied: "+
				"shut that VM down first. If it was off, remove %[1]s.lck", s.file)
		}
	}
	if err := rejectLoopDevices(files); err != nil {
		return err
	}
	return rejectWriters(files)
}

// savedDomains is where libvirt keeps the memory of domains after virsh managedsave; tests have
// another place.
var savedDomains = "/var/lib/libvirt/qemu/save"

// rejectSavedDomain refuses a domain that only looks shut off. Its XML does not show that.
func rejectSavedDomain(name string) error {
	file := filepath.Join(savedDomains, filepath.Base(name)+".save")
	if _, err := os.Stat(file); err == nil && name != "" {
		return fmt.Errorf("domain %s was saved, so its disks lack what is still in its memory (%s): start it (virsh start %[1]s), and shut it down", name, file)
	}
	return nil
}

// rejectWriters looks for a process that has one of the files open for writing. Only root sees the
// processes of other users.
func rejectWriters(files map[fileID]string) error {
	processes, _ := os.ReadDir("/proc") // without it there are only QEMU's locks
	for _, p := range processes {
		if pid, err := strconv.Atoi(p.Name()); err != nil || pid == os.Getpid() {
			continue
		}
		dir := filepath.Join("/proc", p.Name())
		open, _ := os.ReadDir(filepath.Join(dir, "fd")) // it may have ended
		for _, fd := range open {
			// The mode of the link says how the file was opened (proc_pid_fd(5)).
			if link, err := fd.Info(); err != nil || link.Mode()&0o200 == 0 {
				continue
			}
			s, ok := stateOf(filepath.Join(dir, "fd", fd.Name()), false)
			if !ok || files[s.id] == "" {
				continue
			}
			name := strings.TrimSpace(string(firstBytes(filepath.Join(dir, "comm"), 64)))
			if name == "kvm" || strings.HasPrefix(name, "qemu-system") || name == "qemu-kvm" {
				return fmt.Errorf("image %s: %s (process %s)", files[s.id], shutDownFirst, p.Name())
			}
			return fmt.Errorf("image %s: process %s (%s) has it open for writing: shut its VM down first, or wait until the process has ended",
				files[s.id], p.Name(), name)
		}
	}
	return nil
}

// rejectLoopDevices looks for a writable loop device on one of the files. No process holds these.
func rejectLoopDevices(files map[fileID]string) error {
	devices, _ := filepath.Glob("/sys/block/loop*") // the pattern is right
	for _, dir := range devices {
		s, ok := stateOf(strings.TrimSuffix(string(firstBytes(dir+"/loop/backing_file", 4096)), "\n"), false)
		if ok && files[s.id] != "" && string(firstBytes(dir+"/ro", 1)) == "0" {
			return fmt.Errorf("image %s: /dev/%s can write to it: unmount that device, and detach it (losetup -d /dev/%[2]s)", files[s.id], filepath.Base(dir))
		}
	}
	return nil
}

// rejectChanged refuses copies whose source was written meanwhile, as by a VM that was started on
// another host.
func (m *Machine) rejectChanged(ctx context.Context, before []sourceState) error {
	for _, was := range before {
		if is, _ := stateOf(was.file, true); is != was {
			return fmt.Errorf("image %s was changed while it was copied: shut its VM down, on whichever host it runs, and import it again", was.file)
		}
	}
	return m.rejectRunning(ctx)
}
