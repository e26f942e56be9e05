package qmp

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"colod/internal/util/atomicfile"
	"colod/internal/util/lazyre"
)

// This file finds the backing files of a disk image, from which QEMU reads what the image itself
// lacks, and decides which of them QEMU may open. Private files are those of colod and of other VMs
// ([QEMUConfig.Private]).

// maxBacking is the longest chain of backing files that is followed.
const maxBacking = 16

// BackingList is a directory that lists, for each qcow2 image, the backing files that QEMU and
// qemu-img may read. QEMU writes an image's header, so a QEMU that a guest has taken over can name
// any file there. The list is therefore made when colod first sees the image, before its QEMU
// runs, and is stored where no QEMU can write. The empty BackingList stores nothing.
type BackingList string

// backingEntry is the stored list of one image.
type backingEntry struct {
	Image   string   `json:"image"`
	Backing []string `json:"backing"`
}

// Allowed returns the backing files of a qcow2 image, as far as they are listed. The error names
// the first file that is not listed. Files among private are never allowed.
func (l BackingList) Allowed(image string, private []string) ([]string, error) {
	if st, err := os.Stat(image); err != nil || !st.Mode().IsRegular() {
		return nil, nil //nolint:nilerr // the caller reports a missing image
	}
	chain, whole := backingChain(image, private)
	if l == "" {
		return chain, nil
	}
	for i, path := range chain {
		if real, err := filepath.EvalSymlinks(path); err == nil {
			chain[i] = real
		}
	}
	file := filepath.Join(string(l), fmt.Sprintf("%.8x.json", sha256.Sum256([]byte(image))))
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		if whole { // otherwise QEMU cannot open the image, for example until a file system is mounted
			// A full state_dir must not keep the VM from starting. The next start tries again.
			_ = l.store(file, backingEntry{image, chain})
		}
		return chain, nil
	}
	var listed backingEntry
	_ = json.Unmarshal(text, &listed) // a list that cannot be read allows nothing
	for i, path := range chain {
		if !slices.Contains(listed.Backing, path) {
			return chain[:i], fmt.Errorf("%s names the backing file %s, which it did not have when colod first opened it: "+
				"if you made this change, delete %s and start the VM again. Otherwise its QEMU may have been taken over", image, path, file)
		}
	}
	return chain, nil
}

func (l BackingList) store(file string, e backingEntry) error {
	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(string(l), 0o700); err != nil {
		return err
	}
	return errors.Join(atomicfile.Replace(file, append(text, '\n')), atomicfile.SyncDir(filepath.Dir(string(l))))
}

// BasedOn returns the backing files of qcow2 images, up to the first one that is among private.
// Never pass a raw disk: its guest writes the bytes that would be read as a header.
func BasedOn(images, private []string) (all []string) {
	for _, path := range images {
		chain, _ := backingChain(path, private)
		all = append(all, chain...)
	}
	return all
}

// backingChain is BasedOn for one image. whole is false if a backing file is missing or private.
func backingChain(path string, private []string) (chain []string, whole bool) {
	c := QEMUConfig{Private: private}
	for range maxBacking {
		next, format := backingFile(path)
		if next == "" {
			break
		}
		if real, err := filepath.EvalSymlinks(next); err != nil || c.holdsPrivate(next) || c.holdsPrivate(real) {
			// A name such as nbd://host/x is no file, and vm.reach decides about it.
			return chain, strings.Contains(next, ":")
		}
		if st, err := os.Stat(next); err != nil || st.IsDir() { // that would open all files in it
			return chain, false
		}
		chain, path = append(chain, next), next
		if format == "vmdk" {
			return append(chain, c.vmdkFiles(path, maxBacking)...), true
		}
		if format != "" && format != "qcow2" {
			break
		}
	}
	return chain, true
}

// vmdkNames are the lines of a VMDK's descriptor that name an extent or the parent.
var vmdkNames = lazyre.New(`(?m)^\s*(?:(?:RW|RDONLY)\s+\d+\s+\w+\s+|(parentFileNameHint)\s*=\s*)"([^"\n]+)"`)

// vmdkFiles returns the extents and parents of a VMDK that is a backing file, as far as depth
// parents.
func (c *QEMUConfig) vmdkFiles(path string, depth int) (all []string) {
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() || depth == 0 {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, 1<<20)) // QEMU reads no more
	if bytes.HasPrefix(text, []byte("KDMV")) {
		text = text[min(len(text), 512):] // the descriptor follows the header
	}
	text, _, _ = bytes.Cut(text, []byte{0}) // the VM's data may follow the descriptor
	parent := ""
	for _, m := range vmdkNames().FindAllSubmatch(text, -1) {
		name := string(m[2])
		if !filepath.IsAbs(name) {
			name = filepath.Join(filepath.Dir(path), name)
		}
		real, err := filepath.EvalSymlinks(name)
		if err != nil || name == path || c.holdsPrivate(name) || c.holdsPrivate(real) {
			continue
		}
		if st, err := os.Stat(real); err != nil || st.IsDir() {
			continue
		}
		if all = append(all, name); len(m[1]) > 0 {
			parent = name
		}
	}
	if parent != "" {
		all = append(all, c.vmdkFiles(parent, depth-1)...)
	}
	return all
}

// backingFile returns the file that a qcow2 image names, and its format if the header has it.
func backingFile(path string) (next, format string) {
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() {
		return "", ""
	}
	f, err := os.Open(path)
	if err != nil {
		return "", ""
	}
	defer f.Close()
	if next = strings.TrimPrefix(backingName(f), "file:"); next == "" {
		return "", ""
	}
	if !filepath.IsAbs(next) {
		next = filepath.Join(filepath.Dir(path), next)
	}
	return filepath.Clean(next), backingFormat(f)
}

// backingName returns the name of the backing file in a qcow2 image's header; "" if there is none.
// The layout is that of QEMU's docs/interop/qcow2.txt.
func backingName(f io.ReaderAt) string {
	var h [20]byte
	if _, err := f.ReadAt(h[:], 0); err != nil || !bytes.HasPrefix(h[:], []byte("QFI\xfb")) {
		return ""
	}
	at, n := int64(binary.BigEndian.Uint64(h[8:])), binary.BigEndian.Uint32(h[16:])
	if at <= 0 || n == 0 || n > 1023 {
		return ""
	}
	name := make([]byte, n)
	if _, err := f.ReadAt(name, at); err != nil {
		return ""
	}
	return string(name)
}

// backingFormat is the header extension with the backing file's format; "" if there is none.
func backingFormat(f io.ReaderAt) string {
	const version2Header, formatExtension = 72, 0xe2792aca
	var h [4096]byte
	_, _ = f.ReadAt(h[:], 0) // zeros end the extensions of a shorter file
	at := uint64(version2Header)
	if binary.BigEndian.Uint32(h[4:]) >= 3 {
		at = uint64(binary.BigEndian.Uint32(h[100:]))
	}
	for at+8 <= uint64(len(h)) {
		kind, n := binary.BigEndian.Uint32(h[at:]), uint64(binary.BigEndian.Uint32(h[at+4:]))
		switch at += 8; {
		case kind == 0 || at+n > uint64(len(h)):
			return ""
		case kind == formatExtension:
			return string(h[at : at+n])
		}
		at += (n + 7) &^ 7
	}
	return ""
}
