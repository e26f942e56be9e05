package preflight

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file checks whether this host could receive a copy of a VM, and so run its secondary. A
// Problem (fit.go) names the key of the configuration, what is wrong, and how to fix it.

// CheckCopy returns why this host's bridges and files would keep it from running a secondary. cds
// and data are the sizes on the primary's host. It starts no QEMU, so it can be repeated often.
func CheckCopy(p *config.Pair, stateDir string, cds, data []int64) []Problem {
	rest := *p
	rest.CDROMs = nil
	_, all := CheckFiles(&rest)
	all = append(all, checkNewCards(new(config.Pair), p)...)
	if _, err := machine.FindFirmware(p, stateDir); err != nil {
		all = append(all, describeFirmwareError(err))
	}
	for i, path := range p.CDROMs {
		if what, cure := checkCDCopy(path, i, cds); what != "" {
			all = append(all, Problem{Key: fmt.Sprintf("cdroms[%d]", i), What: what, Cure: cure})
		}
	}
	for i, d := range p.Disks {
		key := fmt.Sprintf("disks[%d].path", i)
		if _, err := os.Stat(d.Path); err == nil {
			continue
		} else if d.Kind != string(disk.Replicated) {
			all = append(all, Problem{Key: key, What: err.Error(), Cure: "give each host the shared image"})
		} else if err := checkImageDir(d.Path); err != nil {
			all = append(all, Problem{Key: key, What: err.Error(), Cure: AdviseImageDir(filepath.Dir(d.Path))})
		}
	}
	if err := new(Room).Reserve(p, p, data); err != nil {
		all = append(all, Problem{Key: "disks", What: err.Error()})
	}
	return all
}

// checkCDCopy checks that this host has a CD image with the same size as on the primary's host. It
// accepts a missing image if this host can fetch it.
func checkCDCopy(path string, index int, sizes []int64) (what, cure string) {
	const copyIt = "copy it from the primary's host, and let the user colod read it"
	var want int64
	if index < len(sizes) {
		want = sizes[index]
	}
	switch size, err := qmp.CDROMSize(path); {
	case err == nil && want != 0 && size != want:
		return fmt.Sprintf("the CD image %s has %d bytes here, and %d on the primary's host", path, size, want), copyIt
	case err == nil:
		return "", ""
	}
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return checkCDFile(path)
	}
	if want == 0 {
		return "the CD image " + path + " exists neither here nor on the primary's host", "put it back, or take it out of the VM"
	}
	if err := checkImageDir(path); err != nil {
		return "the CD image " + path + " is missing, and colod cannot write to its directory", copyIt
	}
	return "", ""
}
