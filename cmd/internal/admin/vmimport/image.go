package vmimport

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"colod/internal/sys/sandbox"
)

// This file inspects a disk image with qemu-img, and refuses one that cannot be imported. A part is
// an image that is no file of its own, such as a disk within an archive. A blank part is an empty
// disk (part.go).

// Image is a disk image as qemu-img sees it.
type Image struct {
	Path    string
	Format  string // qcow2, raw, vmdk, ...
	Size    int64  // the size that the VM sees, in bytes
	Backing string // file that it needs for what it does not hold itself; "" if there is none
	// Others are all files besides Path that its content comes from, because a header names them:
	// backing files and theirs, extents, a data file.
	Others    []string
	Snapshots []string // within it
	files     []string // all that its content comes from
	// Doubt is why an import refuses the files in Others, or nil. A header that nobody has
	// confirmed could name any file of the host (named.go).
	Doubt error
	part  *part       // nil for a file of its own
	chain []imageInfo // the image and its backing files, as inspect has seen them
}

// Inspect looks at an image that no VM uses. Without a format qemu-img finds it out.
func Inspect(ctx context.Context, path, format string) (*Image, error) {
	return inspectDisk(ctx, path, nil, format, false)
}

// inspectDisk is Inspect, with inUse also for an image that a running VM changes.
func inspectDisk(ctx context.Context, path string, p *part, format string, inUse bool) (*Image, error) {
	img, err := inspect(ctx, path, p, format, inUse)
	switch {
	case err != nil || img.Format != "raw" || p != nil && p.blank:
	case img.isCD():
		err = fmt.Errorf("image %s is a CD: import the disk that the VM boots from", path)
	case format == "":
		err = img.noDisk()
	}
	if err != nil {
		return nil, err
	}
	return img, nil
}

// inspect looks at an image of anything.
func inspect(ctx context.Context, path string, p *part, format string, inUse bool) (*Image, error) {
	st, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("image %s does not exist on this host", path)
	case err != nil:
		return nil, fmt.Errorf("image: %w", err)
	case st.IsDir():
		return nil, fmt.Errorf("image %s is a directory", path)
	}
	img := &Image{Path: path, Format: format, part: p}
	if format == "" {
		if img.Format, err = img.hyperV(); err != nil {
			return nil, fmt.Errorf("image %s: %w", path, err)
		}
	}
	if p != nil && !p.blank && format == "" && img.isDescriptor() {
		return nil, errExtents(p, path)
	}
	args := []string{"info", "--output=json"}
	// Which files it needs is the question, so all may be read, and those of other hosts if a
	// person says that there is a header.
	may := sandbox.Spec{Read: []string{"/"}, Network: format != ""}
	if p == nil {
		args = append(args, "--backing-chain")
	} else {
		may = img.reading() // what an archive holds has no business with the host's files
	}
	if inUse {
		args = append(args, "--force-share")
	}
	options, name := img.named()
	out, err := run(ctx, img.unpacked(), may, append(append(args, options...), name)...)
	if err != nil {
		return nil, fmt.Errorf("image %s: %w", path, err)
	}
	var chain []imageInfo
	if p != nil {
		chain = make([]imageInfo, 1)
		err = json.Unmarshal(out, &chain[0])
	} else {
		err = json.Unmarshal(out, &chain)
	}
	if err != nil || len(chain) == 0 {
		return nil, fmt.Errorf("image %s: read the answer of qemu-img: %w", path, err)
	}
	info := &chain[0]
	switch {
	case info.Secret:
		return nil, fmt.Errorf("image %s is encrypted: convert it to one that is not (qemu-img convert with --object secret)", path)
	case info.Size == 0:
		return nil, fmt.Errorf("image %s is empty", path)
	case p != nil && info.Backing+info.Specific.Data.DataFile != "":
		return nil, fmt.Errorf("image %s in %s needs another file, %s: export the VM without snapshots", p.name, path,
			info.Backing+info.Specific.Data.DataFile)
	case p != nil && slices.ContainsFunc(info.named(), func(f string) bool { return !strings.HasPrefix(f, "json:") }):
		// The image's own range of the archive is named so, see named. QEMU makes a path of any
		// other extent.
		return nil, errExtents(p, path)
	}
	img.Format, img.Size, img.Backing, img.chain = info.Format, info.Size, info.Backing, chain
	for _, s := range info.Snapshots {
		img.Snapshots = append(img.Snapshots, s.Name)
	}
	if p != nil {
		return img, nil
	}
	img.Others, img.Doubt = namedFiles(path, format, chain)
	img.files = append(img.files, img.Others...)
	for _, part := range chain {
		img.files = append(img.files, part.Path)
		for _, e := range part.Specific.Data.Extents {
			img.files = append(img.files, e.Path)
		}
	}
	// That is how it was named, see named.
	img.files = slices.DeleteFunc(img.files, func(f string) bool { return strings.HasPrefix(f, "json:") })
	return img, nil
}

// isDescriptor recognises a VMDK that is only a list of other files. qemu-img would open them.
func (i *Image) isDescriptor() bool {
	r, done, err := i.content()
	if err != nil {
		return false
	}
	defer done()
	head := make([]byte, 2048)
	n, _ := r.ReadAt(head, 0) // it may be shorter
	text, _, _ := bytes.Cut(head[:n], []byte{0})
	return bytes.Contains(text, []byte("createType"))
}

// errExtents refuses a disk in an archive that has its data in other files, which would be the
// host's.
func errExtents(p *part, archive string) error {
	return fmt.Errorf("image %s in %s has its data in other files: if the archive holds them, unpack it (tar -xf %[2]s), and import the description in it", p.name, archive)
}

// imageInfo is what qemu-img says of one image of a chain.
type imageInfo struct {
	Path          string `json:"filename"`
	Format        string `json:"format"`
	Size          int64  `json:"virtual-size"`
	Backing       string `json:"full-backing-filename"`
	BackingFormat string `json:"backing-filename-format"`
	Secret        bool   `json:"encrypted"`
	Snapshots     []struct {
		Name string `json:"name"`
	} `json:"snapshots"`
	Specific struct {
		Data struct {
			DataFile string `json:"data-file"`
			Extents  []struct {
				Path   string `json:"filename"`
				Format string `json:"format"`
				Size   int64  `json:"virtual-size"`
			} `json:"extents"`
		} `json:"data"`
	} `json:"format-specific"`
}

// isCD looks for the volume descriptor of ISO 9660. An image that boots as a disk too has a
// partition table.
func (i *Image) isCD() bool {
	r, done, err := i.content()
	if err != nil {
		return false
	}
	defer done()
	var mark [5]byte
	var table [2]byte
	_, err1 := r.ReadAt(mark[:], 0x8001)
	_, err2 := r.ReadAt(table[:], 510)
	return err1 == nil && err2 == nil && string(mark[:]) == "CD001" && table != [2]byte{0x55, 0xaa}
}

// hyperV finds out whether the image is a VHD, and refuses one that needs another file. qemu-img
// takes one of fixed size for a raw disk with a sector more. Of others it has to know the format to
// ask for their whole size, see named.
func (i *Image) hyperV() (format string, err error) {
	if i.part != nil && i.part.blank {
		return "", nil
	}
	needsAnother := errors.New("it is a differencing disk of Hyper-V: delete the VM's checkpoints there first, " +
		"which merges it with the disk that it needs")
	if ext := strings.ToLower(filepath.Ext(i.Path)); ext == ".avhdx" || ext == ".avhd" {
		return "", needsAnother
	}
	r, done, err := i.content()
	if err != nil {
		return "", err
	}
	defer done()
	var head, foot [512]byte
	_, _ = r.ReadAt(head[:], 0) // a short file has neither
	if r.Size() >= 512 {
		_, _ = r.ReadAt(foot[:], r.Size()-512)
	}
	const fixed, dynamic, differing = 2, 3, 4
	for at, b := range [][]byte{head[:], foot[:]} {
		if string(b[:8]) != "conectix" {
			continue
		}
		switch kind := binary.BigEndian.Uint32(b[60:]); {
		case kind == differing:
			return "", needsAnother
		case kind == dynamic && at == 0, kind == fixed && binary.BigEndian.Uint64(b[48:]) == uint64(r.Size()-512):
			format = "vpc"
		}
	}
	if strings.EqualFold(filepath.Ext(i.Path), ".vhd") && !bytes.Contains(append(head[:], foot[:]...), []byte("conectix")) {
		return "", errors.New("it is incomplete, because the footer of a VHD is missing: copy it again, or name another format (--format raw)")
	}
	return format, nil
}
