package coordinator

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"colod/internal/test/must"
)

// readLiveTree reads the folders and regular files of a running host. The daemon replaces its files
// by renaming new ones, so a name that was listed may be gone when it is opened.
func readLiveTree(dir fs.FS) (fstest.MapFS, error) {
	tree := fstest.MapFS{}
	err := fs.WalkDir(dir, ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case path == ".":
			return err
		case err != nil:
		case entry.IsDir():
			tree[path] = &fstest.MapFile{Mode: fs.ModeDir}
		case entry.Type().IsRegular():
			var data []byte
			if data, err = fs.ReadFile(dir, path); err == nil {
				tree[path] = &fstest.MapFile{Data: data}
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return tree, err
}

// hookedFS calls beforeOpen for each file, and fails with its error.
type hookedFS struct {
	fs.FS
	beforeOpen func(name string) error
}

func (h hookedFS) Open(name string) (fs.File, error) {
	if err := h.beforeOpen(name); err != nil {
		return nil, err
	}
	return h.FS.Open(name)
}

// TestReadLiveTree: a file is replaced between the listing and the reading. Other errors stay
// errors.
func TestReadLiveTree(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must.OK(t, os.CopyFS(dir, fstest.MapFS{".wish.new-1": {Data: []byte("new")}, "wish": {Data: []byte("old")}}))
	readWith := func(file string, hook func() error) (fstest.MapFS, error) {
		return readLiveTree(hookedFS{os.DirFS(dir), func(name string) error {
			if name == file {
				return hook()
			}
			return nil
		}})
	}
	tree, err := readWith(".wish.new-1", func() error { return os.Rename(filepath.Join(dir, ".wish.new-1"), filepath.Join(dir, "wish")) })
	must.OK(t, err)
	if text, _ := tree.ReadFile("wish"); len(tree) != 1 || string(text) != "new" {
		t.Errorf("%d files, and the wish is %q", len(tree), text)
	}
	for file, want := range map[string]error{"wish": fs.ErrPermission, ".": fs.ErrNotExist} {
		if _, err := readWith(file, func() error { return want }); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", file, err, want)
		}
	}
}
