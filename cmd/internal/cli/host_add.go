package cli

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/doctor"
	"colod/cmd/internal/admin/setup"
	"colod/cmd/internal/admin/setup/wizard"
	"colod/coordinator/api"
	"colod/internal/util/termsafe"
)

func (c hostCommands) hostAddCommand() *cobra.Command {
	w := &wizard.Wizard{AddHost: true, Valid: time.Hour}
	cmd := &cobra.Command{
		Use:   "add HOST",
		Short: "Add a host that can carry every VM, or replace a lost one",
		Long: `Add sets up a machine that has the package and a bridge, and makes it a host of every VM, also of
later ones. No VM is moved, and all stay protected. The new host gets a copy when another one is lost.
Without --ssh, it shows a line to type on that machine.

With the name and the address of a lost host, the machine replaces that host. A host that is connected
already is not set up again.

It ends with exit status 1 if the host cannot carry a VM, and says why. The host keeps trying.`,
		Example: "  colod host add c --ssh c",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			w.HostName, w.In = args[0], bufio.NewReader(cmd.InOrStdin())
			return c.addHost(cmd, w)
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&w.HostSSH, "ssh", "", "set the host up over ssh, as root: its name for ssh")
	f.IntVar(&w.Port, "port", setup.Port, "TCP port on which this host waits for the new one")
	f.StringVar(&w.CADir, "ca-dir", "", "directory of the authorities (default: colod-ca in the home directory)")
	return cmd
}

func (c hostCommands) addHost(cmd *cobra.Command, w *wizard.Wizard) error {
	ctx, name := cmd.Context(), w.HostName
	if err := setup.CheckName(name); err != nil {
		return usageError(err)
	}
	cl, err := c.daemon().FetchCluster(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(cl.Nodes, func(n api.ClusterNode) bool { return n.Name == name && n.Up }) {
		if w.Daemon, w.Out = c.daemon(), c.out; c.json {
			w.Out, w.PrintJSON = c.err, c.printJSON
		}
		if err := w.SetUpFirstHost(ctx); err != nil {
			return err
		}
	}
	answer, err := c.client().ChangeSite(ctx, api.SiteChange{AddHost: name})
	if err != nil {
		return fmt.Errorf("host %s is set up, but is not a host of the VMs until you run colod host add %[1]s again: %w", name, explainSiteError(err))
	}
	var refusals []error
	for _, host := range answer.Hosts {
		if host.Node == name && host.Unreached != "" {
			refusals = append(refusals, fmt.Errorf("host %s has not answered: %s", name, host.Unreached))
		}
		for _, open := range host.Open {
			if host.Node == name && open.Pair != "" {
				refusals = append(refusals, fmt.Errorf("host %s cannot carry %s yet: %s", name, open.Pair, open.Reason))
			} else if open.Kind == api.ConfigAdded && !c.json {
				fmt.Fprintln(c.err, termsafe.Line(fmt.Sprintf("note: host %s is no host of %s: %s", host.Node, open.Pair, open.Reason)))
			}
		}
	}
	switch {
	case len(refusals) > 0:
		return errors.Join(refusals...)
	case c.json:
		c.printJSON(answer)
	default:
		fmt.Fprintf(c.out, "Host %s is a host of every VM. colod status shows if it lacks memory or anything else for one.\n", name)
		printSetupGaps(c.out, doctor.ListSetupGaps(ctx, c.socket))
	}
	return nil
}
