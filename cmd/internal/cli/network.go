package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/internal/hardware"
)

func (c *cli) networkCommand() *cobra.Command {
	return group(&cobra.Command{Use: "network", Short: "Add or remove a network card of a VM"}, c.networkAddCommand(), c.networkRemoveCommand())
}

func (c *cli) networkAddCommand() *cobra.Command {
	var restart bool
	cmd := &cobra.Command{
		Use:   "add VM",
		Short: "Give a VM another network card",
		Long: `Add gives a VM a network card after its others, with a new MAC address, on all hosts. The VM gets it
at its next start. --restart shuts it down and starts it now. colod show lists the cards, and
colod set changes them: the second one's keys begin with networks[1].

On the bridge of the first card, the new card has that card's VLAN, and is isolated if that card is.`,
		Example: "  colod network add web1 --bridge br0 --restart",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			card := map[string]string{}
			for _, key := range []string{"bridge", "vlan"} {
				if flag := cmd.Flags().Lookup(key); flag.Changed {
					card[key] = flag.Value.String()
				}
			}
			return c.changeSite(cmd.Context(), api.SiteChange{Pair: args[0], AddCard: card}, restart)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().String("bridge", "", "bridge that the card joins (default: that of the first card)")
	cmd.Flags().String("vlan", "", "its VLAN on a VLAN-aware bridge, or '' for none")
	cmd.Flags().BoolVar(&restart, "restart", false, "shut a running VM down and start it again")
	return cmd
}

func (c *cli) networkRemoveCommand() *cobra.Command {
	var restart bool
	var card int
	cmd := &cobra.Command{
		Use:     "remove VM",
		Short:   "Take the last network card from a VM",
		Long:    "Remove takes the last network card from a VM on all hosts, at the VM's next start. --restart shuts it\ndown and starts it now.",
		Example: "  colod network remove web1 --restart",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("card") {
				card = hardware.LastCard
			} else if card < 0 {
				return fmt.Errorf("there is no network card %d: cards are counted from 0", card)
			}
			return c.changeSite(cmd.Context(), api.SiteChange{Pair: args[0], RemoveCard: &card}, restart)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().IntVar(&card, "card", 0, "refuse unless the last card has this number, counted from 0")
	cmd.Flags().BoolVar(&restart, "restart", false, "shut a running VM down and start it again")
	return cmd
}
