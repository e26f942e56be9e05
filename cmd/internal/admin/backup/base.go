package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/coordinator/host/vmfiles"
)

// This file checks the files around a new backup: its base, which is the earlier backup to which an
// incremental backup adds only the differences, and any file that the new backup would replace. An
// image's mark names its disk and VM (mark.go). Its manifest also has the VM's identity
// (manifest.go).

// bases are the earlier backups that this one is based on, one for each disk; nil for a whole
// backup. It fails if a file that is to be replaced is still needed.
func (o *Options) bases(ctx context.Context, s *api.BackupSnapshot, paths []string) ([]*vmimport.Image, error) {
	all := make([]*vmimport.Image, len(s.Disks))
	for i, d := range s.Disks {
		if o.Base != "" {
			var err error
			if all[i], err = o.base(ctx, s, d); err != nil {
				return nil, fmt.Errorf("the base: %w", err)
			}
			if slices.ContainsFunc(all[i].Files(), func(f string) bool { return same(f, paths[i]) }) {
				return nil, fmt.Errorf("%s is the base, or the base needs it: choose another name", paths[i])
			}
		}
		if of, is := o.findNamesake(paths[i]); is {
			return nil, fmt.Errorf("%s is a backup of another VM with this name (%s): choose another name, or delete the file", paths[i], of)
		}
		if err := o.refuseNeeded(paths[i]); err != nil {
			return nil, err
		}
		if err := freeName(ctx, paths[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// refuseNeeded fails if there is a file at path that a VM of this host needs, or may need.
func (o *Options) refuseNeeded(path string) error {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	files, err := loadNeeded(o.StateDir)
	if err = cmp.Or(o.ConfigErr, err); err != nil {
		return fmt.Errorf("%s is not replaced, because colod cannot tell whether a VM needs it: %w", path, err)
	}
	if why := files.Explain(path); why != "" {
		return fmt.Errorf("%s is not replaced, because %s: choose another name", path, why)
	}
	if vmfiles.IsLocked(path) {
		return fmt.Errorf("%s is not replaced, because a QEMU has it open: choose another name", path)
	}
	return nil
}

func (o *Options) base(ctx context.Context, s *api.BackupSnapshot, d api.BackupDisk) (*vmimport.Image, error) {
	path, err := filepath.EvalSymlinks(o.Base)
	if err != nil {
		return nil, err
	}
	if st, err := os.Stat(path); err != nil {
		return nil, err
	} else if st.IsDir() {
		path = filepath.Join(path, imageName(s, d))
	} else if len(s.Disks) > 1 {
		return nil, fmt.Errorf("the VM has %d disks, and %s is a file: name the directory of an earlier backup", len(s.Disks), o.Base)
	}
	if of, is := o.findNamesake(path); is {
		return nil, fmt.Errorf("%s is a backup of another VM with this name (%s); without --base the backup is a full one", path, of)
	}
	// If the chain does not open, qemu-img says why. It also knows bases in other formats.
	if c, err := openChain(path); err == nil {
		if err := c.mend(ctx); err != nil {
			return nil, err
		}
	}
	img, err := vmimport.Inspect(ctx, path, "qcow2")
	if err != nil {
		return nil, err
	}
	if mark := markOf(path); mark != "" && mark != markFor(s, d) {
		return nil, fmt.Errorf("%s is a backup of %s, not of %s; without --base the backup is a full one", path, mark, markFor(s, d))
	}
	return img, errors.Join(img.Doubt, img.Check(ctx))
}

// findNamesake reports whether an image is known to be a backup of another VM with this one's name.
func (o *Options) findNamesake(path string) (Owner, bool) {
	l, err := readLayer(path)
	if err != nil || l.manifest == nil || l.manifest.VM != o.VM {
		return Owner{}, false
	}
	of := l.manifest.readOwner()
	return of, o.owner.relate(of, l.manifest.Time) == foreign
}

func same(a, b string) bool {
	x, err1 := os.Stat(a)
	y, err2 := os.Stat(b)
	return err1 == nil && err2 == nil && os.SameFile(x, y)
}
