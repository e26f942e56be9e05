package doctor

import (
	"colod/coordinator/config"
	"colod/internal/sys/diskspace"
)

// freeSpace notes file systems that the images are about to fill.
func freeSpace(add adder, c *config.Config) {
	var vms []*config.Pair
	for i := range c.Pairs {
		vms = append(vms, &c.Pairs[i])
	}
	if err := diskspace.Check(c.StateDir, config.ListOwnImages(vms)); err != nil {
		add("storage", Note, "free some space: a VM is paused when no host has space for it", "%v", err)
	}
}
