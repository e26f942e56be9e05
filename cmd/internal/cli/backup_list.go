package cli

import (
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/backup"
)

func backupListCommand(c *cli) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [VM [DIRECTORY]]",
		Short: "List the backups of a VM",
		Long: `List shows the backups that were made on any host, the oldest first, as far back as colod events goes.
It adds all that it finds beside the last nightly backup, or in DIRECTORY: nightly and requested
ones, as colod restore does. Files on another host are listed even if somebody has deleted them.`,
		Example: "  colod backup list web1\n  colod backup list web1 /backup --json",
		Args:    rangeArgs(0, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := c.onePair(cmd.Context(), args[:min(len(args), 1)])
			if err != nil {
				return err
			}
			st, err := c.fetchStatus(cmd.Context(), []string{name})
			if err != nil {
				return err
			}
			events, err := fetchTimeline(cmd.Context(), c.client(), name, "")
			if err != nil {
				return err
			}
			all, err := backup.List(&st.Pairs[0], events.Entries, args[min(len(args), 1):])
			switch {
			case err != nil:
				return err
			case c.json:
				c.printJSON(all)
				return nil
			case len(all) == 0:
				fmt.Fprintf(c.out, "colod knows no backup of %s\n", name)
				return nil
			}
			w := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "TIME\tHOST\tFILE")
			for _, b := range all {
				fmt.Fprintf(w, "%s\t%s\t%s\n", b.Time.Local().Format(time.DateTime), safe(b.Node), safe(b.Path))
			}
			return w.Flush()
		},
	}
	c.socketFlag(cmd)
	return cmd
}
