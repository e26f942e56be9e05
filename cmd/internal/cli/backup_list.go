package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/backup"
	"colod/coordinator/api"
)

func backupListCommand(c *cli) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [VM [DIRECTORY]]",
		Short: "List the backups of a VM, or of all VMs",
		Long: `List shows the backups that were made on any host, the oldest first, as far back as colod events goes.
It adds all that it finds beside the last nightly backup, or in DIRECTORY: nightly and requested
ones, as colod restore does. Files on another host are listed even if somebody has deleted them.`,
		Example: "  colod backup list web1\n  colod backup list web1 /backup --json",
		Args:    rangeArgs(0, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				vms, err := c.listSiteVMs(cmd.Context())
				if err != nil {
					return err
				}
				if len(vms) != 1 {
					return c.listAllBackups(cmd.Context(), vms)
				}
				args = []string{vms[0].Status.Pair}
			}
			all, err := c.findBackups(cmd.Context(), args[0], args[1:])
			switch {
			case err != nil:
				return err
			case c.json:
				c.printJSON(all)
				return nil
			case len(all) == 0:
				fmt.Fprintf(c.out, "colod knows no backup of %s\n", safe(args[0]))
				return nil
			}
			w := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, backupColumns)
			for _, b := range all {
				fmt.Fprintln(w, formatBackupRow(b))
			}
			return w.Flush()
		},
	}
	c.socketFlag(cmd)
	return cmd
}

const backupColumns = "TIME\tHOST\tFILE"

func formatBackupRow(b api.BackupOutcome) string {
	return b.Time.Local().Format(time.DateTime) + "\t" + safe(b.Node) + "\t" + safe(b.Path)
}

func (c *cli) findBackups(ctx context.Context, name string, dirs []string) ([]api.BackupOutcome, error) {
	st, err := c.fetchStatus(ctx, []string{name})
	if err != nil {
		return nil, err
	}
	events, err := fetchTimeline(ctx, c.client(), name, "")
	if err != nil {
		return nil, err
	}
	return backup.List(&st.Pairs[0], events.Entries, dirs)
}

func (c *cli) listAllBackups(ctx context.Context, vms []api.OverviewGuest) error {
	type listed struct {
		VM string `json:"pair"`
		api.BackupOutcome
	}
	return listForAllVMs(c, vms, backupColumns, func(st *api.PairStatus) ([]api.BackupOutcome, error) {
		return c.findBackups(ctx, st.Pair, nil)
	}, func(vm string, b api.BackupOutcome) (any, string) { return listed{vm, b}, formatBackupRow(b) })
}

func (c *cli) listSiteVMs(ctx context.Context) ([]api.OverviewGuest, error) {
	site, err := c.daemon().FetchOverview(ctx)
	if err != nil {
		return nil, err
	}
	return site.Guests, nil
}

// listForAllVMs prints one table of what find returns for each VM. format returns an item both as a
// value for JSON and as a row. A VM without items has a row too. If find fails for a VM, the table
// still has the others, but JSON has only the error.
func listForAllVMs[T any](c *cli, vms []api.OverviewGuest, columns string, find func(*api.PairStatus) ([]T, error), format func(vm string, item T) (any, string)) error {
	all, errs := []any{}, []error(nil)
	w := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0) // which prints nothing before Flush
	fmt.Fprintln(w, "VM\t"+columns)
	for i := range vms {
		name := vms[i].Status.Pair
		items, err := find(&vms[i].Status)
		if err != nil {
			errs = append(errs, fmt.Errorf("VM %s: %w", name, err))
		} else if len(items) == 0 {
			fmt.Fprintln(w, safe(name)+"\tnone"+strings.Repeat("\t-", strings.Count(columns, "\t")))
		}
		for _, item := range items {
			value, row := format(name, item)
			all = append(all, value)
			fmt.Fprintln(w, safe(name)+"\t"+row)
		}
	}
	if !c.json {
		errs = append(errs, w.Flush())
	} else if len(errs) == 0 {
		c.printJSON(all)
	}
	return errors.Join(errs...)
}
