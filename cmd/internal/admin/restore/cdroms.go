package restore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"colod/coordinator/config"
	"colod/coordinator/host/vmfiles"
	"colod/internal/util/atomicfile"
)

// This file restores the CD images that a backup holds, such as the CD for cloud-init. A VM's own
// CD is one that is stored next to its first disk, under a name that colod chooses (package
// vmfiles). A newVM is a VM that is restored on hosts that do not have it (new.go).

// checkCDPlace leaves the CD images in the backup unused if the hosts would refuse their directory.
// They accept disks in more directories than CD images.
func (n *newVM) checkCDPlace(cfg *config.Config) {
	with := *n.vmConfig
	with.CDROMs = []string{vmfiles.NameOwnCD(filepath.Join(n.o.To, n.VM+".qcow2"), 0)}
	if err := cfg.MakeOwn(&with); err != nil && len(n.cds) > 0 {
		n.note("the CD images in the backup are not restored: %v", err)
		n.cds = nil
	}
}

// placeCDs makes the CD images in the backup the VM's own, with paths that begin with name. It
// returns the VM's other CD images.
func (n *newVM) placeCDs(name string) (others []string) {
	placed := map[string][]byte{}
	for i, path := range n.vmConfig.CDROMs {
		if len(n.cds[path]) == 0 {
			others = append(others, path)
			continue
		}
		n.vmConfig.CDROMs[i] = vmfiles.NameOwnCD(filepath.Join(n.o.To, name+".qcow2"), i)
		placed[n.vmConfig.CDROMs[i]] = n.cds[path]
	}
	n.cds = placed
	return others
}

// selectLostCDs returns the CD images that a VM has lost together with its disks, and that the
// restore writes, because the VM does not start without them. It notes the other missing ones.
// isHere says that this host has the VM.
//
// It selects no file that exists, and only files beside the VM's first disk or in the directory of
// the images.
func (r *Job) selectLostCDs(now *config.Pair, isHere bool) (lost []string) {
	if now == nil {
		return nil
	}
	var dirs []string
	if dir, err := filepath.Abs(r.o.To); err == nil {
		dirs = append(dirs, dir)
	}
	if len(now.Disks) > 0 {
		dirs = append(dirs, filepath.Dir(now.Disks[0].Path))
	}
	for _, path := range now.CDROMs {
		const missing = "the CD image %s is missing, and the VM does not start without it: "
		_, errDir := os.Stat(filepath.Dir(path))
		switch _, err := os.Lstat(path); {
		case !isHere:
			r.note("the CD image %s is not restored, because this host does not have the VM: if its hosts lack the file, restore on one of them", path)
		case !errors.Is(err, fs.ErrNotExist):
		case r.Backup.Machine == nil || len(r.Backup.Machine.CDROMs[path]) == 0:
			r.note(missing+"the backup does not have it, so copy it there", path)
		case errDir != nil:
			r.note(missing+"make its directory first, and restore with --to %s", path, filepath.Dir(path))
		case !slices.Contains(dirs, filepath.Dir(path)):
			r.note(missing+"to write it, restore with --to %s", path, filepath.Dir(path))
		default:
			lost = append(lost, path)
		}
	}
	return lost
}

func writeNewFile(path string, data []byte) error {
	f, err := createPart(path)
	if err != nil {
		return err
	}
	defer f.Close()
	defer os.Remove(f.Name())
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}
