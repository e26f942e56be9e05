package vmimport

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// FromFile reads a VM that another program has written to a file, or to one with its disks beside
// it: an appliance (OVA or OVF), one of VMware's VMs (VMX), or a backup of Proxmox VE (VMA). It is
// nil for anything else, such as a disk image.
func FromFile(ctx context.Context, name string) (*Machine, error) {
	name, err := filepath.Abs(name)
	if err != nil {
		return nil, err
	}
	short := stem(name)
	switch kind := KindOf(firstBytes(name, HeadSize)); kind {
	case KindOVA:
		return fromOVA(name, short)
	case KindOVF, KindVMX:
		a, err := openFolder(name)
		if err != nil {
			return nil, err
		}
		defer a.close()
		own, err := a.find(filepath.Base(name))
		if err != nil {
			return nil, err
		}
		text, err := a.read(own)
		if err != nil {
			return nil, err
		}
		if kind == KindOVF {
			return fromOVF(text, a, filepath.Base(name), short)
		}
		return FromVMX(text, a, short)
	default:
		return fromBackup(ctx, name)
	}
}

func fromOVA(name, short string) (*Machine, error) {
	a, err := openOVA(name)
	if err != nil {
		return nil, err
	}
	var names []string
	for n := range a.members {
		if strings.EqualFold(path.Ext(n), ".ovf") && !strings.HasPrefix(path.Base(n), "._") { // that is what macOS adds
			names = append(names, n)
		}
	}
	slices.Sort(names)
	switch len(names) {
	case 0:
		return nil, fmt.Errorf("archive %s has no description of a VM (.ovf): unpack it (tar -xf %[1]s), and take the disk image in it", name)
	case 1:
	default:
		return nil, fmt.Errorf("archive %s describes several VMs: unpack it (tar -xf %[1]s), and import %s", name, strings.Join(names, ", "+
			"and then "))
	}
	text, err := a.read(a.members[names[0]])
	if err != nil {
		return nil, err
	}
	return fromOVF(text, a, names[0], short)
}

// fromOVF is FromOVF, for a description that the manifest may name, too.
func fromOVF(text []byte, a *appliance, own, short string) (*Machine, error) {
	if err := a.readSums(); err != nil {
		return nil, err
	}
	m, err := a.find(own)
	if err == nil {
		err = a.sums.check(context.Background(), own, m, func(int64) {})
	}
	if err != nil {
		return nil, err
	}
	return FromOVF(text, a, short)
}
