package stories

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"colod/internal/test/must"
)

// This file has the steps that back up, restore and damage a machine's files. A machine is a host
// or the witness. A note is a file in a host's state_dir, or a file of the witness. A marker is a
// text that the VM has saved on a disk, and must not lose (oracle.go).

const firstImage = "disk.raw"

// tree is the files of a directory, by their relative paths.
type tree map[string]file

type file struct {
	data     []byte
	modified time.Time
}

// readTree leaves out files that go away meanwhile, or cannot be read.
func readTree(dir string) tree {
	all := tree{}
	_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() && e.Name() != firstImage { // that may be a link to a device
			return nil
		}
		data, err := os.ReadFile(path)
		if info, gone := e.Info(); err == nil && gone == nil {
			all[path[len(dir)+1:]] = file{data, info.ModTime()}
		}
		return nil
	})
	return all
}

// storage is the directory of all that a machine stores.
func storage(site Site, machine string) string {
	if machine == Witness {
		return site.Dir(machine)
	}
	return filepath.Join(site.Dir(machine), "fs")
}

// notePrefix begins the paths of a machine's notes in its storage.
func notePrefix(machine string) string {
	if machine == Witness {
		return ""
	}
	return "state/"
}

// listNotes returns the files of a host's state_dir or of the witness, also those that only the
// backup has.
func (p *player) listNotes(machine string) (notes []string) {
	all := readTree(storage(p.site, machine))
	maps.Copy(all, p.backups[machine])
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if note, is := strings.CutPrefix(path, notePrefix(machine)); is {
			notes = append(notes, note)
		}
	}
	return notes
}

func (p *player) backUp(machine string) {
	if machine == Witness && p.switchOff(machine, p.site.CutPower) { // a copy of etcd's open files is torn
		defer p.switchOn(machine)
	}
	p.backups[machine] = readTree(storage(p.site, machine))
	if v, ok := p.site.(Volumes); ok && machine != Witness {
		v.CopyStorage(machine, false)
	}
	// A host that loses only the writes within colod's lease looks like one after a power cut: see
	// docs/dev/resync.md.
	if strings.Contains(p.steps, "restore "+machine+" fs") && !p.off[machine] {
		time.Sleep(4 * time.Second)
	}
}

// restore sets a machine back to its backup. A host stays off. How is tar, cp or fs, and then all,
// images or notes.
//
// tar makes new files with the old times, and cp writes into the present ones. fs restores the
// whole file system. On a site without volumes it sets the contents and mtimes back, but cannot do
// that with the ctimes, or bring a deleted inode back.
func (p *player) restore(machine string, how []string) bool {
	if p.backups[machine] == nil {
		return false
	}
	if p.switchOff(machine, p.site.CutPower) && machine == Witness {
		defer p.switchOn(machine)
	}
	defer p.excuseOwnDamage(machine)()
	if machine == Witness {
		how = []string{"fs", "all"}
	}
	if v, ok := p.site.(Volumes); ok && how[0] == "fs" && machine != Witness {
		v.CopyStorage(machine, true)
		return true
	}
	if how[0] == "cp" { // nobody restores a host within the 3 s of colod's lease on the images
		time.Sleep(3500 * time.Millisecond)
	}
	dir, backup := storage(p.site, machine), p.backups[machine]
	isMeant := func(path string) bool {
		return how[1] == "all" || strings.HasPrefix(path, "state/") == (how[1] == "notes")
	}
	for path := range readTree(dir) {
		_, saved := backup[path]
		if how[0] == "fs" && !saved || how[0] == "tar" && isMeant(path) && (saved || strings.HasPrefix(path, "state/")) {
			must.OK(p.t, os.Remove(filepath.Join(dir, path)))
		}
	}
	for path, f := range backup {
		if isMeant(path) {
			p.writeFile(filepath.Join(dir, path), f.data)
			if how[0] != "cp" {
				must.OK(p.t, os.Chtimes(filepath.Join(dir, path), f.modified, f.modified))
			}
		}
	}
	return true
}

// writeFile keeps the inode, and has the content survive a power cut.
func (p *player) writeFile(path string, data []byte) {
	if _, err := os.Readlink(path); err == nil { // it was made unreadable
		must.OK(p.t, os.Remove(path))
	}
	must.OK(p.t, os.MkdirAll(filepath.Dir(path), 0o700))
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|os.O_SYNC, 0o600)
	must.OK(p.t, err)
	defer f.Close()
	_, err = f.Write(data)
	must.OK(p.t, err)
}

// damage does one of [Damages] to a note, which is named by its path or by "#" and any number.
// "*" is all notes of the machine.
func (p *player) damage(machine, note, how string) {
	if note == "*" {
		for _, note := range p.listNotes(machine) {
			p.damage(machine, note, how)
		}
		return
	}
	if n, err := strconv.Atoi(strings.TrimPrefix(note, "#")); err == nil {
		notes := p.listNotes(machine)
		note = notes[n%len(notes)]
		p.note("        which is %s", note)
	}
	defer p.excuseOwnDamage(machine)()
	path := filepath.Join(storage(p.site, machine), notePrefix(machine), note)
	data, _ := os.ReadFile(path) // it may be missing already
	old, existed := p.backups[machine][notePrefix(machine)+note]
	switch {
	case how == "empty":
		p.writeFile(path, nil)
	case how == "cut-off":
		p.writeFile(path, data[:len(data)/2])
	case how == "old" && existed:
		p.writeFile(path, old.data)
	default:
		must.OK(p.t, os.RemoveAll(path))
	}
	if how == "unreadable" { // root reads a file of any mode, but no link that leads to itself
		_ = os.Symlink(path, path) // a running colod may have been faster with a new file
	}
}

// rot spoils the markers in the secondary's first image, or the primary's, and has colod disk
// verify find that. Damage that colod was not able to find is taken back.
func (p *player) rot(onPrimary bool) {
	primary, _ := p.findPrimary()
	if !p.isProtected() || primary == "" {
		return
	}
	host := other(primary)
	if _, hasNoFiles := p.site.(Paths); onPrimary && hasNoFiles {
		host = primary
	}
	f, err := os.OpenFile(filepath.Join(storage(p.site, host), firstImage), os.O_RDWR|os.O_SYNC, 0)
	must.OK(p.t, err)
	defer f.Close()
	data, err := os.ReadFile(f.Name())
	must.OK(p.t, err)
	overwrite := func(with string) {
		for at := 0; ; at++ {
			next := bytes.Index(data[at:], []byte(markerPrefix))
			if at += next; next < 0 {
				return
			}
			_, err := f.WriteAt([]byte(with), int64(at))
			must.OK(p.t, err)
		}
	}
	defer p.excuseOwnDamage(host)()
	overwrite(strings.ToLower(markerPrefix))
	_ = p.run("verify", primary, "") // the status has its result
	if p.look(); p.seen[primary].Disks.Damaged == "" {
		p.note("        the damage is taken back")
		overwrite(markerPrefix)
	}
}
