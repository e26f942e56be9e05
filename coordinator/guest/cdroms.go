package guest

import (
	"fmt"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/qmp"
)

// CDROMSizes returns the sizes of the VM's CD images on this host, in bytes; 0 for an image that
// cannot be read.
func CDROMSizes(p *config.Pair) []int64 {
	var sizes []int64
	for _, path := range p.CDROMs {
		// a running QEMU may have a deleted file open, and still read it
		size, _ := qmp.CDROMSize(path)
		sizes = append(sizes, size)
	}
	return sizes
}

// OtherCDROM says which CD image on this host is unreadable or differs in size from the primary's;
// "" if none does. primary has the primary's sizes. here and there are the names of this host and
// of the primary's host.
func OtherCDROM(p *config.Pair, primary []int64, here, there string) string {
	if len(primary) != len(p.CDROMs) {
		return "" // the configurations differ, which the fingerprint shows
	}
	for i, path := range p.CDROMs {
		switch size, err := qmp.CDROMSize(path); {
		case err != nil:
			return fmt.Sprintf("host %s: %v", here, err)
		case primary[i] != 0 && size != primary[i]:
			return fmt.Sprintf("the CD image %s has %d bytes on host %s, and %d on host %s: copy it from host %s", path, size, here, primary[i], there, there)
		}
	}
	return ""
}

// compareCDROMs compares the sizes of a running VM's CDs with the configured images. It looks only
// at CDs whose block nodes have the names that colod gives them.
func compareCDROMs(p *config.Pair, got []foreignDisk) []api.Misfit {
	var all []api.Misfit
	for i, path := range p.CDROMs {
		size, err := qmp.CDROMSize(path)
		for _, d := range got {
			// QEMU rounds the size up to whole sectors.
			if d.Node == qmp.CDROMNode(i) && err == nil && d.Size != (size+511)/512*512 {
				all = append(all, misfit(fmt.Sprintf("its CD %d has %d bytes, and %s has %d", i, d.Size, path, size), "query-block",
					"write the image that the VM has into cdroms, on all hosts"))
			}
		}
	}
	return all
}
