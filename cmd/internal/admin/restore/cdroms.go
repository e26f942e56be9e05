package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"colod/coordinator/config"
	"colod/internal/site/vmfiles"
	"colod/internal/util/atomicfile"
)

// checkCDPlace leaves the CD images in the backup unused if the hosts would refuse their directory.
// They accept disks in more directories than CD images.
func (n *newPair) checkCDPlace(cfg *config.Config) {
	with := *n.pair
	with.CDROMs = []string{vmfiles.NameOwnCD(filepath.Join(n.o.To, n.Pair+".qcow2"), 0)}
	if err := cfg.MakeOwn(&with); err != nil && len(n.cds) > 0 {
		n.note("the CD images in the backup are not restored: %v", err)
		n.cds = nil
	}
}

// placeCDs makes the CD images in the backup the VM's own, with paths that begin with name. It
// returns the VM's other CD images.
func (n *newPair) placeCDs(name string) (others []string) {
	placed := map[string][]byte{}
	for i, path := range n.pair.CDROMs {
		if len(n.cds[path]) == 0 {
			others = append(others, path)
			continue
		}
		n.pair.CDROMs[i] = vmfiles.NameOwnCD(filepath.Join(n.o.To, name+".qcow2"), i)
		placed[n.pair.CDROMs[i]] = n.cds[path]
	}
	n.cds = placed
	return others
}

// writeLostCDs writes the CD images that a VM has lost together with its disks, because it does not
// start without them. It writes only into the directory of the images, and replaces no file.
func (r *Job) writeLostCDs(now *config.Pair) error {
	dir, err := filepath.Abs(r.o.To)
	if err != nil || now == nil || r.Backup.Machine == nil {
		return err
	}
	for _, path := range now.CDROMs {
		data := r.Backup.Machine.CDROMs[path]
		if _, err := os.Lstat(path); len(data) == 0 || filepath.Dir(path) != dir || !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := writeNewFile(path, data); err != nil {
			return fmt.Errorf("restore the CD image %s: %w", path, err)
		}
	}
	return nil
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
