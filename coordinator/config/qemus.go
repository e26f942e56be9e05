package config

import "fmt"

// This file has the part of colod config check that asks whether this host's QEMU can run each VM
// that lists the host. A checker (validate.go) collects findings, each with its key, what is wrong,
// and how to fix it.

// checkVMsOnHost warns of VMs that this host's QEMU cannot run. fault returns the key below vm that
// is wrong, or "" if none is.
func (ck checker) checkVMsOnHost(c *Config, fault func(vm *VM) (key, what, cure string)) {
	for i := range c.Pairs {
		if c.Pairs[i].NodeOf(c.Node).Name == "" {
			continue
		}
		if key, what, cure := fault(&c.Pairs[i].VM); key != "" {
			ck.warn(fmt.Sprintf("pairs[%d].vm.%s", i, key), what, cure)
		}
	}
}
