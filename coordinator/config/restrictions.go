package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// A spare host may run the secondary of a VM that does not list it. It gets that VM's configuration
// from another host, and so refuses environment variables and files that it does not know
// (spare.go).

// Restrictions lists what colod refuses with this correct configuration. Without this list, people
// would find out when a script stops or a host dies.
func (c *Config) Restrictions() []Problem {
	var all []Problem
	if c.Reports.Payload != "" && c.Reports.Payload != "full" {
		all = append(all, Problem{
			File: c.File, Key: "reports.payload",
			What: fmt.Sprintf("with %s, colod record is refused, because a recording contains all that the VM sends", c.Reports.Payload),
			Cure: "set it to full if you need recordings",
		})
	}
	if c.Arbiter.Etcd == nil { // without etcd there are no spare hosts
		return all
	}
	for i := range c.Pairs {
		p := &c.Pairs[i]
		add := func(key, what, cure string) {
			all = append(all, Problem{
				File: c.File, Key: fmt.Sprintf("pairs[%d].%s", i, key), What: "a spare host refuses VM " + p.Name + what,
				Cure: "if you have one, " + cure + ", or add the host to the VM's list of hosts",
			})
		}
		for _, name := range slices.Sorted(maps.Keys(p.VM.Env)) {
			if _, ok := c.Spare.Env[name]; !ok {
				add("vm.env", " unless its spare.env has "+name, "set the variable there")
			}
		}
		for _, r := range c.listRefusals(p, nil) {
			cure := fmt.Sprintf("add %q to its accept.values", r.Value)
			if r.Final {
				cure = "move the file to /var/lib/colod-images"
			}
			add(r.Key, ", because it names "+cmp.Or(r.File, r.Value), cure)
		}
	}
	return all
}
