package vmimport

import (
	"cmp"
	"fmt"
	"os"

	"libvirt.org/go/libvirtxml"
)

// libvirt reads a disk as its domain describes it, and looks into an image's header only where that
// description ends (https://libvirt.org/kbase/backing_chains.html). qemu-img, which makes colod's
// copy, follows only the headers. So an import refuses a disk on which the two disagree.

// describedChain is what a domain says of the files of one disk.
type describedChain struct {
	layers  []describedLayer // the disk's own image, and then its bases
	isWhole bool             // an empty backingStore says that the last layer has no base
}

type describedLayer struct {
	path, format string
	dataFile     string // "" if the domain names none
}

// readChain reads the source of a disk or CD with its bases.
func readChain(source *libvirtxml.DomainDiskSource, base *libvirtxml.DomainDiskBackingStore) (c describedChain, err error) {
	for format := ""; ; source, base = base.Source, base.BackingStore {
		l := describedLayer{path: findPath(source), format: format}
		if source.DataStore != nil {
			l.dataFile = findPath(source.DataStore.Source)
		}
		switch {
		case l.path == "", source.DataStore != nil && l.dataFile == "":
			return c, fmt.Errorf("the domain names a base or a data file that is neither a file nor a block device: write its path there, or %s", cureByCopy)
		case source.Slices != nil:
			return c, fmt.Errorf("the VM sees only a part of %s (slices), and colod would copy all of it: %s", l.path, cureByCopy)
		case source.Encryption != nil:
			return c, fmt.Errorf("%s is encrypted by QEMU: %s", l.path, cureByCopy)
		}
		c.layers = append(c.layers, l)
		if base == nil || isEmpty(base) {
			c.isWhole = base != nil
			return c, nil
		}
		if format = ""; base.Format != nil {
			format = base.Format.Type
		}
	}
}

// isEmpty recognises <backingStore/>, to which libvirtxml gives a source without a type.
func isEmpty(base *libvirtxml.DomainDiskBackingStore) bool {
	return base.Source == nil || *base.Source == libvirtxml.DomainDiskSource{}
}

const cureByCopy = "let libvirt copy the disk into one plain file first (virsh blockcopy), and use that file in the domain"

// findPath returns the file or block device of a source, or "".
func findPath(s *libvirtxml.DomainDiskSource) string {
	switch {
	case s != nil && s.File != nil:
		return s.File.File
	case s != nil && s.Block != nil:
		return s.Block.Dev
	}
	return ""
}

// compare returns an error if the headers lead to other content than the domain does.
func (c describedChain) compare(headers []imageInfo) error {
	for i, l := range c.layers {
		if named := headers[i].Specific.Data.DataFile; l.dataFile != "" && !isSameFile(l.dataFile, named) {
			return fmt.Errorf("the domain gives %s the data file %s, but its header names %s, so the copy would differ from what the VM sees: %s",
				l.path, l.dataFile, cmp.Or(named, "none"), cureByCopy)
		}
		named := "none"
		if i+1 < len(headers) {
			named = fmt.Sprintf("%s (%s)", headers[i+1].Path, headers[i+1].Format)
		}
		const differs = "the domain gives %s %s, but its header names %s, so the copy would differ from what the VM sees: " +
			"if the domain is right, shut the VM down, and correct the header with qemu-img rebase -u -f %s %s %[1]s"
		if i+1 == len(c.layers) {
			if c.isWhole && i+1 < len(headers) {
				return fmt.Errorf(differs, l.path, "no base", named, headers[i].Format, "-b ''")
			}
			break
		}
		base := c.layers[i+1]
		if i+1 == len(headers) || !base.matches(&headers[i+1]) {
			format := cmp.Or(base.format, "FORMAT")
			return fmt.Errorf(differs, l.path, fmt.Sprintf("the base %s (%s)", base.path, format), named, headers[i].Format, "-F "+format+" -b "+base.path)
		}
	}
	return nil
}

func (l describedLayer) matches(header *imageInfo) bool {
	return isSameFile(l.path, header.Path) && (l.format == "" || l.format == header.Format)
}

func isSameFile(a, b string) bool {
	one, errA := os.Stat(a)
	other, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(one, other)
}
