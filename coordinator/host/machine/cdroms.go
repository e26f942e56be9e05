package machine

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/qmp"
)

// This file checks that two hosts have the same CD images for a VM. The primary's host puts the
// size and a short digest of each image into pair.Prepare, its request for a secondary. The other
// host compares them with its own files.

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

// OpenCDs are the CD images that a running QEMU reads, also after other files have taken their
// paths. An element is nil if the image was not found.
type OpenCDs []*os.File

// OpenCDROMs opens the VM's CD images as the process pid has them open. If the files of that
// process cannot be seen, it opens the paths.
func OpenCDROMs(p *config.Pair, pid int) (all OpenCDs) {
	if len(p.CDROMs) == 0 {
		return nil
	}
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	byPath := map[string]string{}
	for _, link := range links {
		if path, err := os.Readlink(link); err == nil {
			byPath[strings.TrimSuffix(path, " (deleted)")] = link
		}
	}
	for _, path := range p.CDROMs {
		if len(byPath) > 0 {
			target, _ := filepath.EvalSymlinks(path) // fails for a deleted file
			path = byPath[cmp.Or(target, path)]
		}
		f, _ := os.Open(path)
		all = append(all, f)
	}
	return all
}

// Close closes the images.
func (all OpenCDs) Close() {
	for _, f := range all {
		_ = f.Close() // fails for nil
	}
}

// Describe writes the size and a short digest of each image into to. For an image that was not
// found, it writes the size of the file at its path, and no digest.
func (all OpenCDs) Describe(p *config.Pair, to *pair.Prepare) {
	to.CDROMs, to.CDSamples = CDROMSizes(p), nil
	for i, f := range all[:min(len(all), len(to.CDROMs))] {
		sample := ""
		if info, err := f.Stat(); err == nil {
			to.CDROMs[i], sample = info.Size(), sampleImage(f)
		}
		to.CDSamples = append(to.CDSamples, sample)
	}
}

// sampleSize is how much of a CD image is read, so that a large image delays nothing. That is all
// of a seed for cloud-init. Any other ISO 9660 image has the time of its creation there.
//
// Snapshots store the digests, so this size must not change.
const sampleSize = 1 << 20

func sampleCDROM(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	return sampleImage(f)
}

func sampleImage(f *os.File) string {
	h := sha256.New()
	if _, err := io.Copy(h, io.NewSectionReader(f, 0, sampleSize)); err != nil {
		return ""
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// OtherCDROM says which CD image on this host is unreadable or differs from the primary's; "" if
// none does. here and there are the names of this host and of the primary's host.
func OtherCDROM(p *config.Pair, primary *pair.Prepare, here, there string) string {
	if len(primary.CDROMs) != len(p.CDROMs) {
		return "" // the configurations differ, which the fingerprint shows
	}
	for i, path := range p.CDROMs {
		hasSample := i < len(primary.CDSamples) && primary.CDSamples[i] != ""
		switch size, err := qmp.CDROMSize(path); {
		case err != nil:
			return fmt.Sprintf("host %s: %v", here, err)
		case primary.CDROMs[i] != 0 && size != primary.CDROMs[i]:
			return fmt.Sprintf("the CD image %s has %d bytes on host %s, and %d on host %s: copy it from host %s", path, size, here, primary.CDROMs[i], there, there)
		case hasSample && sampleCDROM(path) != primary.CDSamples[i]:
			return fmt.Sprintf("the CD image %s has other content on host %s than on host %s: copy it from host %[3]s", path, here, there)
		}
	}
	return ""
}

// compareCDROMs compares the configured images with the CDs of a VM that colod is to adopt, by
// their sizes (see compare.go). It looks only at CDs whose block nodes have the names that colod
// gives them.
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
