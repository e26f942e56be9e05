// Package vmfiles knows which files the VMs of a host depend on, directly or through links and
// backing files. Code that deletes or replaces an image asks this package first.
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

	"colod/coordinator/config/policy"
	"colod/internal/util/atomicfile"
	"colod/internal/util/realpath"
	"colod/qmp"
)

// VM lists the files that a VM's entry in the configuration names. Their links and image headers
// may change, so [Find] reads those each time.
type VM struct {
	Name  string `json:"name"`
	Files []File `json:"files"`
}

// File is a path in a VM's entry.
type File struct {
	Path    string `json:"path"`
	Written bool   `json:"written,omitempty"`
	// Raw says that the VM can write the file's first bytes, so they must not be read as a header.
	Raw bool `json:"raw,omitempty"`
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

// FileName is the name of the saved list of VMs in a host's state_dir.
const FileName = "needed"

// Save writes the list to state_dir, for commands and for the parts of colod that know only one VM.
func Save(stateDir string, vms []VM) error {
	text, err := json.Marshal(vms)
	if old, _ := os.ReadFile(filepath.Join(stateDir, FileName)); err != nil || bytes.Equal(old, text) {
		return err
	}
	return atomicfile.Replace(filepath.Join(stateDir, FileName), text)
}

// Load is [Find] for the list that the daemon has saved. A missing list is an error, except on a
// machine where no daemon has run. Such a machine has no description of the site, and needs no
// files.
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

// Files maps each needed file to the reason why it is needed. Links in a path's directory are
// resolved, but the last element may be a link.
type Files map[string]string

// Find returns the files that these VMs need now. except is the name of a VM whose own images are
// left out, or "". The files that this VM only reads, and the backing files of its images, are
// still included.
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
			Image   string   `json:"image"`
			Backing []string `json:"backing"`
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

// ListBeside returns the files that colod has named after an image: snapshots, the copy for a
// rollback, and earlier images that were kept when another host's image replaced them
// (qmp/disk/aside.go).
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
	// the function returns no error
	_ = filepath.WalkDir(path, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			all = append(all, path)
		}
		return nil
	})
	return all
}

// Explain returns why a file or a link must stay as it is, or "" if no VM needs it.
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
