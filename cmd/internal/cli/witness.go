package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/internal/util/termsafe"
)

const forceWitnessWarning = `FORCED: the new witness gets only what the hosts know that answer now.

First make sure that every other host is off, and that the old witness never runs again. Otherwise
a VM can run twice. If a missing host ran a VM without these hosts knowing, the VM continues here
from an older state.

On a host that has returned, this gives up the record that it alone knows. If its disks have newer
data, they are kept until colod disk choose decides.`

func (c *cli) witnessCommand() *cobra.Command {
	return group(&cobra.Command{
		Use:   "witness",
		Short: "Use a new witness",
		Long:  "The witness is the etcd that decides which host continues. colod setup --witness installs a new one, and colod status shows its state.",
	}, c.acceptWitnessCommand())
}

func (c *cli) acceptWitnessCommand() *cobra.Command {
	var req api.WitnessRequest
	var yes bool
	cmd := &cobra.Command{
		Use:   "accept",
		Short: "Make all hosts use a new, empty witness, or its new address",
		Long: `Accept makes all hosts give up a witness that was lost, and writes what they know to the new, empty
one. Nothing is restarted: VMs stay protected, and those that were shut down stay so.
With --endpoint, they first follow it, or the old one, to another address.
colod setup --witness does both too.

Run it on any host. Run it again if it was interrupted, and when a host returns that was off.
It changes nothing if the hosts already use this witness.

It is refused while a host does not answer, because that host may have taken over a VM. If the host
is off or lost, add --force.`,
		Example: "  colod witness accept\n  colod witness accept --force",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if req.Force {
				if err := c.confirm(cmd.Context(), cmd.InOrStdin(), forceWitnessWarning, "accept", yes); err != nil {
					return err
				}
			}
			answer, err := c.client().AcceptWitness(cmd.Context(), req)
			if err != nil {
				return fmt.Errorf("accept the witness: %w", client.MarkUnreachable(err))
			}
			if c.json {
				c.printJSON(answer)
				return nil
			}
			for _, line := range client.DescribeWitness(req, answer) {
				fmt.Fprintln(c.out, termsafe.Line(line))
			}
			return nil
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&req.Endpoint, "endpoint", "", "the witness's new address, as https://ADDRESS:PORT")
	cmd.Flags().BoolVar(&req.Force, "force", false, "continue without hosts that are off or lost")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "with --force: do not ask")
	return cmd
}
