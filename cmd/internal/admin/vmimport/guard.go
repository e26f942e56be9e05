package vmimport

import (
	"errors"
	"io/fs"
	"slices"

	"colod/coordinator/config"
	"colod/coordinator/config/policy"
	"colod/coordinator/site"
)

// guardDescription refuses what the description of a VM must not choose on this host. It comes
// before the user's own options are applied, and before any file of the VM is read.
func (o *Options) guardDescription(m *Machine) error {
	cfg, err := site.LoadConfig(o.Config)
	if errors.Is(err, fs.ErrNotExist) {
		cfg, err = &config.Config{StateDir: "/var/lib/colod", RunDir: "/run/colod"}, nil
	}
	if err != nil {
		return err
	}
	var others []*config.Pair
	for i := range cfg.Pairs {
		others = append(others, &cfg.Pairs[i])
	}
	given := &config.Pair{VM: config.VM{Machine: m.Type, CPU: m.CPU, Kernel: m.Kernel, Initrd: m.Initrd, Append: m.Append, Args: m.listArgs()}}
	errs := []error{policy.Check(cfg, policy.Description, given, &config.Pair{}, others).Err()}
	for _, d := range slices.Concat(m.Disks, m.CDROMs, m.NVRAM) {
		if !d.Named && !m.foreign && d.part == nil { // the files of an appliance or a backup are confined to it
			errs = append(errs, policy.CheckSource(cfg, d.Source))
		}
	}
	return errors.Join(errs...)
}
