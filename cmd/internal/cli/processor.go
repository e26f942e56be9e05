package cli

import (
	"github.com/spf13/cobra"

	"colod/coordinator/site/placement"
	"colod/qmp"
)

// processorCommand tells the playbooks what they need to choose a new VM's processor as colod
// create does. It needs no daemon, because they write the configuration before colod first runs.
func (c *cli) processorCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "offered-cpus",
		Short:  "Print the CPU models, best first, and the flags that this host can give a VM",
		Hidden: true,
		Args:   noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			models, flags := []string{}, []string{}
			if all := qmp.HostAbilities(cmd.Context(), "qemu-system-x86_64"); len(all) > 0 {
				// The last accelerator is KVM, if the host has it.
				models, flags = qmp.ListCPUModels(all, placement.CPUs), append(flags, all[len(all)-1].SpeculationFlags...)
			}
			c.printJSON(map[string][]string{"guest_cpus": models, "guest_cpu_flags": flags})
			return nil
		},
	}
}
