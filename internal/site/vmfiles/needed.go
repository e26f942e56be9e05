// Package vmfiles knows which files the VMs of a host depend on, directly or through links and backing
// files. Whatever deletes or replaces an image asks it first.
package vmfiles

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"colod/internal/site/policy"
	"colod/internal/util/atomicfile"
	"colod/internal/util/realpath"
	"colod/qmp"
)

// VM is what one entry of a VM names. Links and headers may change, so they are read for each question.
type VM struct {
	Name  string `json:"name"`
	Files []File `json:"files"`
}

// File is a path in a VM's entry.
type File struct {
	Path    string `json:"path"`
	Written bool   `json:"written,omitempty"`
	Raw     bool   `json:"raw,omitempty"` // the VM decides its first bytes, so they are no header
}

// Describe returns the files of a VM's entry.
func Describe(entry policy.Entry) VM {
	values, files := entry.ListValues(), policy.ListFiles(entry)
	raw := []string{values["vm.nvram"]}
	for key, format := range values {
		if disk, is := strings.CutSuffix(key, ".format"); is && format == "raw" {
			raw = append(raw, values[disk+".path"])
		}
	}
	vm := VM{Name: values["name"]}
	for _, path := range slices.Sorted(maps.Keys(files)) {
		vm.Files = append(vm.Files, File{Path: path, Written: files[path], Raw: slices.Contains(raw, path)})
	}
	return vm
}

// FileName is that of the list in a host's state_dir.
const FileName = "needed"

// Save keeps the list for the parts of colod that know only one VM, and for commands.
func Save(stateDir string, vms []VM) error {
	text, err := json.Marshal(vms)
	if old, _ := os.ReadFile(filepath.Join(stateDir, FileName)); err != nil || bytes.Equal(old, text) {
		return err
	}
	return atomicfile.Replace(filepath.Join(stateDir, FileName), text)
}

// Load is [Find] for the list that the daemon has saved. Nothing is needed on a machine where no daemon has
// run, and so has left no description of the site.
func Load(stateDir, except string) (Files, error) {
	var vms []VM
	text, err := os.ReadFile(filepath.Join(stateDir, FileName))
	if err == nil {
		err = json.Unmarshal(text, &vms)
	}
	if _, noSite := os.Lstat(filepath.Join(stateDir, "site")); err != nil && (!errors.Is(err, fs.ErrNotExist) || noSite == nil) {
		return nil, fmt.Errorf("read which files the VMs need: %w; colod reload writes the list again", err)
	}
	return Find(stateDir, vms, except), nil
}

// Files has the reason why each file is needed, by its path without links before the last name.
type Files map[string]string

// Find returns what these VMs need now. except is the name of a VM whose own images do not count,
// or "". What that VM only reads, and what its images are based on, counts.
func Find(stateDir string, vms []VM, except string) Files {
	all, listed := Files{}, readBackingLists(stateDir)
	for _, vm := range vms {
		for _, f := range vm.Files {
			images := []string{f.Path}
			if f.Written {
				images = append(images, ListBeside(f.Path)...)
			}
			if !f.Written || vm.Name != except {
				all.add(f.Path, fmt.Sprintf("VM %s uses it", vm.Name))
				for _, path := range images[1:] {
					all.add(path, fmt.Sprintf("it belongs to the image %s of VM %s", f.Path, vm.Name))
				}
			}
			if f.Raw {
				continue
			}
			for _, base := range slices.Concat(qmp.BasedOn(images, nil), listed[f.Path]) {
				all.add(base, fmt.Sprintf("it is a backing file of %s, which VM %s uses", f.Path, vm.Name))
			}
		}
	}
	return all
}

func (f Files) add(path, why string) {
	real, links := realpath.Trace(path)
	for _, file := range append(links, real) {
		f[file] = cmp.Or(f[file], why)
	}
}

// readBackingLists returns the backing files that each image had when it was first opened (see
// qmp.BackingList). They count also while the image's file system is not mounted.
func readBackingLists(stateDir string) map[string][]string {
	all := map[string][]string{}
	dir := filepath.Join(stateDir, "backing")
	files, _ := os.ReadDir(dir) // most hosts have none
	for _, file := range files {
		var list struct {
			Image   string
			Backing []string
		}
		text, _ := os.ReadFile(filepath.Join(dir, file.Name()))
		if json.Unmarshal(text, &list) != nil {
			continue
		}
		if f, err := os.Open(list.Image); err == nil { // its header says what it needs today
			f.Close()
			continue
		}
		all[list.Image] = list.Backing
	}
	return all
}

// ListBeside returns the files that colod has named after an image: snapshots, and former images.
func ListBeside(image string) (all []string) {
	real := realpath.Resolve(image)
	files, _ := os.ReadDir(filepath.Dir(real)) // none in a directory that is missing
	for _, file := range files {
		rest, is := strings.CutPrefix(file.Name(), filepath.Base(real)+".")
		kind, _, _ := strings.Cut(rest, ".")
		if is && slices.Contains([]string{"snapshots", "former", "undamaged", "rollback"}, kind) {
			all = append(all, ListTree(filepath.Join(filepath.Dir(real), file.Name()))...)
		}
	}
	return all
}

// ListTree returns a file, or all files below a directory. It follows no link.
func ListTree(path string) (all []string) {
	_ = filepath.WalkDir(path, func(path string, d fs.DirEntry, err error) error { // the function returns no error
		if err == nil && !d.IsDir() {
			all = append(all, path)
		}
		return nil
	})
	return all
}

// Explain says why a file or a link must stay as it is; "" if nothing needs it.
func (f Files) Explain(path string) string {
	if why := f[filepath.Join(realpath.Resolve(filepath.Dir(path)), filepath.Base(path))]; why != "" {
		return why
	}
	st, err := os.Lstat(path)
	if err != nil || !st.Mode().IsRegular() {
		return ""
	}
	for _, other := range slices.Sorted(maps.Keys(f)) { // a bind mount is a second way to a file
		if theirs, err := os.Lstat(other); err == nil && os.SameFile(st, theirs) {
			return f[other]
		}
	}
	return ""
}

// IsLocked reports whether a QEMU or a qemu-img has the image open, for example as the backing file
// of a VM that colod does not run. They lock one byte for each permission (block/file-posix.c).
func IsLocked(path string) bool {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: 100, Len: 200}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}
