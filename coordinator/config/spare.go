package config

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"

	"colod/coordinator/config/policy"
)

// This file decides what a host accepts of a VM's description (its configuration) that comes from
// another host or from a backup. Such a description must not choose the program that runs here, so
// the VM gets this host's own QEMU binary, environment and fencing command.
//
// A spare host is a host with the key spare.bridge. It may run the secondary of a VM that does not
// list it, and then gets that VM's description from another host.

// OwnQEMU returns the QEMU binary for VMs that this host's own file does not describe.
func (c *Config) OwnQEMU() string {
	switch {
	case c.Spare.QEMU != "":
		return c.Spare.QEMU
	case len(c.Pairs) > 0:
		return c.Pairs[0].VM.QEMU
	}
	return "qemu-system-x86_64"
}

// OwnEnv is the environment that goes with OwnQEMU.
func (c *Config) OwnEnv() map[string]string {
	if len(c.Spare.Env) == 0 && len(c.Pairs) > 0 {
		return c.Pairs[0].VM.Env
	}
	return c.Spare.Env
}

// accept lets a host take more from other hosts, backups and imports than package policy allows.
type accept struct {
	Files  []string `yaml:"files" list:"paths" doc:"Directories whose files VMs may get as CDs, kernels, firmware and disks, besides /var/lib/colod-images."`
	Values []string `yaml:"values" list:"verbatim" doc:"Values that this host would refuse, written as the refusal quotes them. An item of vm.args is the option, a space and its value, such as '-device usb-host,hostbus=1'."`
}

func (ck checker) accept(a accept) {
	for i, dir := range a.Files {
		if !filepath.IsAbs(dir) {
			ck.bad(fmt.Sprintf("accept.files[%d]", i), fmt.Sprintf("%q is not an absolute path", dir), "write the path from / on")
		}
	}
}

// ForeignFile returns the first file or value in QEMU's arguments that a spare host refuses unless
// its key accept has it, or "" if there is none.
func (p *Pair) ForeignFile() string {
	args := &Pair{VM: VM{Machine: p.VM.Machine, CPU: p.VM.CPU, Args: p.VM.Args}}
	for _, r := range new(Config).listRefusals(args, nil) {
		return cmp.Or(r.File, r.Value)
	}
	return ""
}

// listRefusals returns what this host refuses in a VM's description, apart from the keys that
// MakeOwn replaces. Package policy has the rules. others are the VMs whose files p must not use.
func (c *Config) listRefusals(p *Pair, others []*Pair) policy.Refusals {
	given, unset := *p, &Pair{}
	given.VM.QEMU, given.VM.Env, given.Fencing = "", nil, Fencing{}
	setDefaults(reflect.ValueOf(unset).Elem())
	// policy.Check skips the values that own has too: the defaults, and the timeout of the fencing
	// that was cleared above.
	own := policy.Values(unset.ListValues())
	own["fencing.timeout"] = given.Fencing.Timeout.String()
	return policy.Check(c, policy.Description, &given, own, others)
}

// MakeOwn adapts a VM's description from another host, or from a backup, to this host: the VM gets
// this host's QEMU binary, environment and fencing. The error says why the VM cannot run here,
// because it needs something that this host refuses, or a file of another VM. The other VMs are
// those of c, and others.
func (c *Config) MakeOwn(p *Pair, others ...*Pair) error {
	own := c.OwnEnv()
	for _, name := range slices.Sorted(maps.Keys(p.VM.Env)) {
		if _, ok := own[name]; !ok {
			return fmt.Errorf("vm.env has %s, and a spare host uses no environment of other hosts: set it in spare.env there, or add the host to the VM's list of hosts", name)
		}
	}
	// Set these even if an error follows: a VM that this host has accepted before keeps running.
	p.VM.QEMU, p.VM.Env, p.Fencing = c.OwnQEMU(), own, c.Fencing
	others = slices.Clone(others)
	for i := range c.Pairs {
		others = append(others, &c.Pairs[i])
	}
	return c.listRefusals(p, others).Err()
}
