package vmimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/internal/exitcode"
	"colod/qmp"
)

// ImagesDir is the default directory of imported images. No package or playbook removes anything
// there.
const ImagesDir = "/var/lib/colod-images"

// IsServiceDir reports whether colod's service may write in dir without a change of its unit.
func IsServiceDir(dir string) bool {
	return slices.ContainsFunc([]string{ImagesDir, "/var/lib/colod"}, func(own string) bool { return dir == own || strings.HasPrefix(dir, own+"/") })
}

// Options are the user's choices for an import. Most are flags of colod import.
type Options struct {
	Daemon        client.Socket     // asked for the hosts and their CPU models
	Config        string            // path of colod.yaml
	Name          string            // the VM's name in colod; empty for the name in the source
	Format        string            // of a disk image; empty to detect it
	To            string            // directory for the copies
	Bridge, Tap   string            // one name, or one for each network card with commas
	UEFI, BIOS    bool              // both false: as the source says
	CPU           string            // for vm.cpu; empty for that of the VM, or the best of the hosts
	NVRAM         string            // file of UEFI variables
	Disks, CDROMs []string          // further images
	Hosts         []string          // NAME=ADDRESS
	DefaultHosts  []config.PairNode // used without Hosts; nil for the hosts of the first VM in Config, or else the connected hosts
	Check         bool              // nothing will be copied, so the VM may run
	AllowExposure bool              // accept that the VM loses a packet filter, or that a pulled cable is plugged in
}

// MakeEntry applies the options to m, inspects its disks, and returns its entry for the list pairs.
func (o *Options) MakeEntry(ctx context.Context, m *Machine) (string, error) {
	if o.Name != "" {
		m.Name = o.Name
	}
	at, err := o.choosePlace(ctx, m)
	if err != nil {
		return "", exitcode.UsageError(err)
	}
	dir, err := filepath.Abs(o.To)
	if err != nil {
		return "", err
	}
	if err := o.guardDescription(m); err != nil {
		return "", fmt.Errorf("import %s: %w", m.Name, err)
	}
	if err := o.rejectExposure(m); err != nil {
		return "", exitcode.UsageError(fmt.Errorf("import %s: %w", m.Name, err))
	}
	if err := errors.Join(o.addDisks(m), o.addCDROMs(m)); err != nil {
		return "", exitcode.UsageError(err)
	}
	if err := o.addFirmware(m); err != nil {
		return "", exitcode.UsageError(err)
	}
	m.InUse = o.Check
	if err := m.Fill(ctx, dir); err != nil {
		return "", fmt.Errorf("import %s: %w", m.Name, err)
	}
	if !IsServiceDir(dir) {
		m.Differs = append(m.Differs, fmt.Sprintf("colod's service may not write in %s: on all hosts, make this directory, and %s", dir, preflight.AdviseImageDir(dir)))
	}
	m.FitHost(ctx)
	m.CPU = cmp.Or(o.CPU, m.CPU)
	m.hideRDRAND()
	o.fitProcessor(ctx, m, at.Hosts)
	text, err := m.Describe(at)
	if err != nil {
		return "", exitcode.UsageError(fmt.Errorf("import %s: %w", m.Name, err))
	}
	for i := range m.Cards { // as the entry has them
		m.Cards[i].Bridge = cmp.Or(m.Cards[i].Bridge, at.Bridge)
	}
	return text, nil
}

// addDisks gives the VM the disks of --disk.
func (o *Options) addDisks(m *Machine) error {
	for _, name := range o.Disks {
		path, err := filepath.Abs(name)
		if err != nil {
			return fmt.Errorf("import: --disk %s: %w", name, err)
		}
		m.Disks = append(m.Disks, Disk{Source: path, Target: name, Named: true})
	}
	return nil
}

// addCDROMs gives the VM the CDs of --cdrom.
func (o *Options) addCDROMs(m *Machine) error {
	for _, name := range o.CDROMs {
		path, err := filepath.Abs(name)
		if err == nil {
			_, err = qmp.CDROMSize(path)
		}
		if err != nil {
			return fmt.Errorf("import: --cdrom %s: %w", name, err)
		}
		m.CDROMs = append(m.CDROMs, Disk{Source: path, Target: name})
	}
	return nil
}

// addFirmware applies --uefi and --nvram.
func (o *Options) addFirmware(m *Machine) error {
	if o.UEFI || o.NVRAM != "" || o.BIOS {
		m.BootBy(!o.BIOS)
	}
	if o.NVRAM == "" {
		return nil
	}
	path, err := filepath.Abs(o.NVRAM)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return fmt.Errorf("import: --nvram: %w", err)
	}
	m.NVRAM = []Disk{{Source: path, Target: "nvram"}}
	return nil
}
