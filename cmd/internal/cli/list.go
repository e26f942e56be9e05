package cli

import (
	"cmp"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/util/termsafe"
)

// listedVM is one line of colod list. Its sizes are absent if no host of the VM answers.
type listedVM struct {
	Name       string   `json:"name"`
	State      string   `json:"state"` // the code of its verdict
	Primary    string   `json:"primary,omitempty"`
	Secondary  string   `json:"secondary,omitempty"`
	Hosts      []string `json:"hosts"`
	Memory     uint64   `json:"memory,omitempty"` // bytes
	Processors int      `json:"processors,omitempty"`
	Disks      []int64  `json:"disks"` // bytes
	Addresses  []string `json:"addresses"`

	word string // the state for people
}

func (c *cli) listCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the VMs with their hosts, sizes and addresses",
		Long: `List has a line for each VM of the site, and is the same on every host. HOSTS names the primary's
host first, and then the secondary's. For a VM that is shut down, it names the hosts of its entry.

colod learns the addresses from the VM's traffic, or from its guest agent. Link-local addresses are
only in --json. colod status says what needs attention.`,
		Example: "  colod list\n  colod list --json",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			site, err := c.daemon().FetchOverview(cmd.Context())
			if err != nil {
				return err
			}
			all := []listedVM{}
			for i := range site.Guests {
				all = append(all, summarizeVM(&site.Guests[i]))
			}
			if c.json {
				c.printJSON(all)
				return nil
			}
			return printList(c.out, all)
		},
	}
	c.socketFlag(cmd)
	return cmd
}

func summarizeVM(g *api.OverviewGuest) listedVM {
	p, machine := &g.Status, cmp.Or(g.Machine, &api.GuestMachine{})
	vm := listedVM{
		Name: p.Pair, State: p.Verdict.Code, word: p.Verdict.Word, Primary: p.Speaker, Secondary: display.FindSecondary(p),
		Memory: machine.Memory, Processors: machine.SMP, Disks: []int64{}, Addresses: []string{},
	}
	vm.Hosts = slices.DeleteFunc([]string{vm.Primary, vm.Secondary}, func(host string) bool { return host == "" })
	if vm.Primary == "" {
		vm.Hosts = append([]string{}, machine.Nodes...)
	}
	for _, disk := range machine.Disks {
		vm.Disks = append(vm.Disks, disk.Size)
	}
	for _, card := range machine.Cards {
		vm.Addresses = append(vm.Addresses, card.IPs...)
	}
	return vm
}

func printList(w io.Writer, all []listedVM) error {
	if len(all) == 0 {
		_, err := fmt.Fprintln(w, noVMsYet)
		return err
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "VM\tSTATE\tHOSTS\tMEMORY\tCPUS\tDISKS\tADDRESSES")
	for _, vm := range all {
		var memory, processors string
		if vm.Memory > 0 {
			memory, processors = config.Size(vm.Memory).String(), strconv.Itoa(vm.Processors)
		}
		var disks []string
		for _, size := range vm.Disks {
			disks = append(disks, config.Size(size).String())
		}
		addresses := slices.DeleteFunc(slices.Clone(vm.Addresses), isLinkLocal)
		cells := []string{vm.Name, vm.word, strings.Join(vm.Hosts, ","), memory, processors, strings.Join(disks, ","), strings.Join(addresses, ",")}
		for i := range cells {
			cells[i] = termsafe.Line(cmp.Or(cells[i], "-"))
		}
		fmt.Fprintln(tw, strings.Join(cells, "\t"))
	}
	return tw.Flush()
}

func isLinkLocal(address string) bool {
	ip, err := netip.ParseAddr(address)
	return err == nil && ip.IsLinkLocalUnicast()
}
