package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/internal/util/termsafe"
)

func (c *cli) reloadCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reload",
		Short: "Apply the edited configuration file without a restart",
		Long: `Reload makes the daemon of this host read its configuration file, and apply the changes under
'pairs', notify, backup, accept, copy_rate and api.listen. systemctl reload colod does the same. An
edit of a key that the hosts have in common reaches the other hosts too, as with colod set. An edit
of a key that colod set has given another value is a conflict, and is not used.

VMs keep running, and stay protected. If a change needs a new secondary, its line says so. A file
with a mistake changes nothing, nor does an edit of a VM that a host cannot carry.

The exit status is 1 if a change is not applied. Its line says why, and what to do.`,
		Example: "  colod reload",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			answer, err := c.client().Reload(cmd.Context())
			if err != nil {
				return fmt.Errorf("reload: %w", err)
			}
			if c.json {
				c.printJSON(answer)
			} else if len(answer.Changes) == 0 {
				fmt.Fprintf(c.out, "%s: nothing has changed\n", termsafe.Line(answer.File))
			}
			for _, text := range answer.Warnings {
				if !c.json {
					fmt.Fprintln(c.err, "warning:", termsafe.Line(text))
				}
			}
			for _, change := range answer.Changes {
				if !c.json {
					fmt.Fprintln(c.out, termsafe.Line(formatChange(change)))
				}
				if !change.Applied {
					err = &silentError{exitFailed}
				}
			}
			c.warnOfRestart(cmd.Context(), answer.Changes)
			return err
		},
	}
	c.socketFlag(cmd)
	return cmd
}

// warnOfRestart qualifies the advice to restart colod, because a new daemon lets no VM send without
// the witness.
func (c *cli) warnOfRestart(ctx context.Context, changes []api.ConfigChange) {
	if !slices.ContainsFunc(changes, api.ConfigChange.NeedsRestart) {
		return
	}
	if site, err := c.client().Site(ctx); err == nil && site.LacksWitness() {
		fmt.Fprintln(c.err, "warning: the witness does not answer. After a restart, the VMs of this host are cut off until colod reaches it")
	}
}

func formatChange(c api.ConfigChange) string {
	line := c.Kind
	switch {
	case c.Kind == api.ConfigConflict:
		c.Keys = nil // the reason names them
	case c.Kind == api.ConfigPending:
		c.Reason = "the VM gets this at its next start"
	case !c.Applied:
		line = "NOT " + line
	case c.NewSecondary != "":
		c.Reason = describeLoss(c.NewSecondary)
	}
	if len(c.Keys) > 0 {
		line += " " + strings.Join(c.Keys, ", ")
	}
	if c.Pair != "" {
		line = c.Pair + ": " + line
	}
	if c.Reason != "" {
		line += ": " + c.Reason
	}
	return line
}
