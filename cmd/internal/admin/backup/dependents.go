package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"colod/cmd/internal/admin/vmimport"
)

// An increment is a backup with only what differs from an earlier one, its base (chain.go). It
// names its base by a path, and qemu-img reads whatever is there. So no backup may get a name that
// an increment uses. Increments near the base are found by their headers. Those further away are
// listed in a hidden file beside the base, one JSON string a line. The base itself is never written
// to.

func dependentsList(base string) string {
	return filepath.Join(filepath.Dir(base), "."+filepath.Base(base)+".needed-by")
}

// noteDependent adds an increment to the list of its base, unless it is found without.
func noteDependent(base, increment string) error {
	dir, other := filepath.Dir(base), filepath.Dir(increment)
	if dir == other || filepath.Dir(dir) == filepath.Dir(other) && filepath.Base(base) == filepath.Base(increment) {
		return nil
	}
	name, err := filepath.Rel(dir, increment)
	if err != nil || slices.Contains(listedDependents(base), increment) {
		return err
	}
	f, err := os.OpenFile(dependentsList(base), os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := json.NewEncoder(f).Encode(name); err != nil { // one write, so appends do not mix
		return err
	}
	return f.Sync()
}

func listedDependents(base string) (all []string) {
	text, _ := os.ReadFile(dependentsList(base)) // most bases have none
	for line := range strings.Lines(string(text)) {
		if name := ""; json.Unmarshal([]byte(line), &name) == nil {
			all = append(all, filepath.Join(filepath.Dir(base), name))
		}
	}
	return all
}

// dependents are the images that name path as their base. There need not be a file at path.
func dependents(path string) (all []*layer) {
	path = canonical(path)
	for _, f := range slices.Concat(nearby(path), listedDependents(path)) {
		l, err := readLayer(f)
		if err == nil && l.path != path && l.names == path && !slices.ContainsFunc(all, func(o *layer) bool { return o.path == l.path }) {
			all = append(all, l)
		}
	}
	return all
}

// freeName makes sure that no increment changes when a new backup gets the name path. Increments
// whose base is under another name by now, as after a rotation, are given that name.
func freeName(ctx context.Context, path string) error {
	for _, l := range dependents(path) {
		c, err := openChain(l.path)
		if err != nil || len(c.layers) < 2 || c.layers[1].path == l.names {
			return fmt.Errorf("%s is the base of %s, which would be damaged: choose another name, or delete %[2]s first", path, l.path)
		}
		if err := c.mend(ctx); err != nil {
			return fmt.Errorf("%s still names %s as its base, and cannot be corrected: %w", l.path, path, err)
		}
	}
	return nil
}

// mend writes the present names of renamed bases into the headers, once the checksum has shown that
// they are the right files. It fails if a base was replaced.
func (c *chain) mend(ctx context.Context) error {
	if c.stranger == nil && c.lastRenamed() == 0 {
		return nil
	}
	top := c.layers[0]
	if err := (&Disk{Path: top.path, Bases: c.files()[1:], Size: top.size, chain: c}).check(ctx, func(int64) {}); err != nil {
		return err
	}
	for i, base := range c.layers[1:] {
		if l := c.layers[i]; l.names != base.path {
			if err := renameBase(ctx, l, base); err != nil {
				return fmt.Errorf("write the new name of its base into %s: %w", l.path, err)
			}
		}
	}
	return nil
}

func renameBase(ctx context.Context, l, base *layer) error {
	f, err := os.OpenFile(l.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := vmimport.NameBase(ctx, f, l.path, &vmimport.Image{Path: base.path, Format: "qcow2"}); err != nil {
		return err
	}
	_ = noteDependent(base.path, l.path) // its directory may be read-only, and then it is not replaced either
	return f.Sync()
}
