package backup

import (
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
	"time"
)

// This file reads the headers of a backup's qcow2 images, and follows their chain. An increment has
// only what differs from an earlier backup, its base, and names that base as its backing file. A
// header has two extensions of colod: the mark names the disk and the VM (mark.go), and the
// manifest has the IDs of the backup and of its base (manifest.go).

// layer is one file of a chain of backups, as its header describes it.
type layer struct {
	path     string
	size     int64 // the size that the VM sees
	length   int64 // of the file
	modified time.Time
	mark     string
	names    string    // the path that it names as its base; "" for a whole backup
	manifest *manifest // nil: it has none, or see broken
	broken   error     // why its manifest cannot be read
}

// readLayer reads the header of a qcow2 image.
func readLayer(path string) (*layer, error) {
	st, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !st.Mode().IsRegular() { // the opening of a pipe would wait
		return nil, fmt.Errorf("%s is no file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	l := &layer{path: canonical(path), length: st.Size(), modified: st.ModTime()}
	if err := l.parse(f); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return l, nil
}

var errNoImage = errors.New("it is not in qcow2 format, so it is not a colod backup")

// parse follows QEMU's docs/interop/qcow2.txt.
func (l *layer) parse(f io.ReaderAt) error {
	head := make([]byte, headerSize)
	n, err := f.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if head = head[:n]; n < 104 || string(head[:4]) != "QFI\xfb" {
		return errNoImage
	}
	const externalData = 1 << 2
	be := binary.BigEndian
	if be.Uint32(head[32:]) != 0 || be.Uint32(head[4:]) >= 3 && be.Uint64(head[72:])&externalData != 0 {
		return errors.New("it is encrypted, or has its data in another file, so it is not a colod backup")
	}
	if l.size = int64(be.Uint64(head[24:])); l.size <= 0 {
		return errHeader
	}
	if at, length := be.Uint64(head[8:]), uint64(be.Uint32(head[16:])); at != 0 && length != 0 {
		if at > uint64(n) || length > uint64(n)-at {
			return errHeader
		}
		if l.names = string(head[at : at+length]); !filepath.IsAbs(l.names) {
			l.names = filepath.Join(filepath.Dir(l.path), l.names)
		}
		l.names = canonical(l.names)
	}
	l.mark, _, _ = extensions(head)
	if l.manifest, l.broken = readManifest(f, head); errors.Is(l.broken, errNewer) {
		return l.broken
	}
	return nil
}

// canonical is the one spelling of a path, whose file and directory need not exist.
func canonical(path string) string {
	path, _ = filepath.Abs(path) // fails only without a working directory, and the opening says so
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	if dir := filepath.Dir(path); dir != path {
		return filepath.Join(canonical(dir), filepath.Base(path))
	}
	return path
}

// isBaseOf reports whether l is known to be the image from which top was made.
func (l *layer) isBaseOf(top *layer) bool {
	return l.manifest != nil && top.manifest != nil && l.manifest.ID == top.manifest.Base && l.manifest.Disk == top.manifest.Disk
}

// nearby lists the files among which other backups of the same VM usually are: those beside
// path, and those of the same name in the directories beside its own.
func nearby(path string) (all []string) {
	dir := filepath.Dir(path)
	beside, _ := os.ReadDir(dir) // what this user may not read is no backup of this user's
	for _, f := range beside {
		if f.Type().IsRegular() && !strings.HasSuffix(f.Name(), part("")) {
			all = append(all, filepath.Join(dir, f.Name()))
		}
	}
	beside, _ = os.ReadDir(filepath.Dir(dir))
	for _, f := range beside {
		if f.IsDir() && f.Name() != filepath.Base(dir) {
			all = append(all, filepath.Join(filepath.Dir(dir), f.Name(), filepath.Base(path)))
		}
	}
	return all
}

// findBase looks for the base of top by its ID; nil if there is none. Of several copies it takes
// the longest, because the others may have been cut off.
func findBase(top *layer) (base *layer) {
	if top.manifest == nil || top.manifest.Base == "" {
		return nil
	}
	for _, path := range slices.Concat(nearby(top.names), nearby(top.path)) {
		if l, err := readLayer(path); err == nil && l.isBaseOf(top) && (base == nil || l.length > base.length) {
			base = l
		}
	}
	return base
}

// chain is an image and its bases, the newest first.
type chain struct {
	layers []*layer
	// stranger says that a base is not the one from which the next backup was made. It may still
	// have the right content, after backups were merged with qemu-img: the checksum decides.
	stranger error
}

// openChain follows the bases of an image. One that was renamed is found by its ID.
func openChain(path string) (*chain, error) {
	top, err := readLayer(path)
	if err != nil {
		return nil, err
	}
	c := &chain{layers: []*layer{top}}
	for top.names != "" {
		base, err := readLayer(top.names)
		if err != nil || !base.isBaseOf(top) {
			if found := findBase(top); found != nil {
				base, err = found, nil
			}
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil, fmt.Errorf("%s needs its base %s, which is missing: copy it there", top.path, top.names)
		case err != nil:
			return nil, fmt.Errorf("the base of %s: %w", top.path, err)
		case slices.ContainsFunc(c.layers, func(l *layer) bool { return l.path == base.path }):
			return nil, fmt.Errorf("%s is its own base: a file of the chain was renamed or replaced", base.path)
		case c.stranger == nil && isStranger(base, top):
			c.stranger = fmt.Errorf("%s is not the backup from which %s was made: put the right base back under that name", base.path, top.path)
		}
		c.layers, top = append(c.layers, base), base
	}
	return c, nil
}

func isStranger(base, top *layer) bool {
	switch {
	case top.manifest == nil: // it names no ID, but no base is made after its increment
		return base.manifest != nil && base.manifest.Time.After(top.modified)
	case top.manifest.Base == "":
		return base.manifest != nil
	}
	return !base.isBaseOf(top)
}

func (c *chain) files() (all []string) {
	for _, l := range c.layers {
		all = append(all, l.path)
	}
	return all
}

// lastRenamed is the index of the oldest base that is not where its increment says; 0 if none is.
func (c *chain) lastRenamed() (last int) {
	for i, l := range c.layers[1:] {
		if c.layers[i].names != l.path {
			last = i + 1
		}
	}
	return last
}

// name is how qemu-img opens the chain. It follows the headers itself below the last renamed base,
// because QEMU limits the depth of JSON.
func (c *chain) name() string {
	var node map[string]any
	for _, l := range slices.Backward(c.layers[:c.lastRenamed()+1]) {
		above := qcow2Node(l.path)
		if node != nil {
			above["backing"] = node
		}
		node = above
	}
	return nodeName(node)
}

func qcow2Node(path string) map[string]any {
	return map[string]any{"driver": "qcow2", "file": map[string]any{"driver": "file", "filename": path}}
}

func nodeName(node map[string]any) string {
	text, _ := json.Marshal(node) // maps of strings always can be
	return "json:" + string(text)
}
