package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/configfile"
	"colod/cmd/internal/admin/doctor"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

func (c *cli) configAddCommand() *cobra.Command {
	var file, replace string
	var check bool
	cmd := &cobra.Command{
		Use:   "add [ENTRY]",
		Short: "Add a VM to the configuration file",
		Long: `Add puts an entry, as colod import prints it, at the end of the list 'pairs'. It reads the entry from
a file or from standard input. All other text of the configuration stays as it is. The old file is
kept beside the new one, with ~ added to its name. Run colod reload afterwards.

With --check it changes nothing, and says whether this host can run the VM.`,
		Example: `  colod config add web1.yaml
  ssh b colod config add <web1.yaml`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := cmd.InOrStdin()
			if len(args) == 1 && args[0] != "-" {
				f, err := os.Open(args[0])
				if err != nil {
					return usageError(err)
				}
				defer f.Close()
				in = f
			}
			entry, err := io.ReadAll(io.LimitReader(in, 1<<20))
			if err != nil {
				return fmt.Errorf("read the entry: %w", err)
			}
			change, err := configfile.AddVM(cmd.Context(), file, string(entry), replace, check)
			if err != nil {
				return usageError(err)
			}
			if c.json {
				c.printJSON(change)
				return nil
			}
			for _, f := range change.Findings {
				if f.Level != doctor.OK {
					fmt.Fprintf(c.out, "%s: %s: %s; %s\n", f.Level, f.Check, termsafe.Line(f.What), termsafe.Line(f.Cure))
				}
			}
			return c.changedConfig(change, "has VM "+change.VM)
		},
	}
	cmd.Flags().StringVar(&file, "config", defaultConfig, "configuration file")
	cmd.Flags().BoolVar(&check, "check", false, "only check whether this host can run the VM")
	cmd.Flags().StringVar(&replace, "replace", "", "VM that is removed first, if it is there and has the same hosts")
	return cmd
}

func (c *cli) configRemoveCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "remove VM",
		Short: "Remove a VM from the configuration file",
		Long: `Remove takes a VM out of the list 'pairs'. The VM's images stay. All other text of the
configuration stays as it is, and the old file is kept beside the new one, with ~ added to its name.
Run colod reload afterwards.

It does not shut the VM down, and warns if it still runs.`,
		Example: "  colod config remove web1",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			change, err := configfile.RemoveVM(file, args[0])
			if err != nil {
				return usageError(err)
			}
			if c.json {
				c.printJSON(change)
				return nil
			}
			c.warnIfRunning(cmd.Context(), change)
			return c.changedConfig(change, "no longer has VM "+change.VM)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&file, "config", defaultConfig, "configuration file")
	return cmd
}

// warnIfRunning warns if a VM that was removed from the file still runs. The file can be edited
// without a daemon, so a daemon that does not answer is no error.
func (c *cli) warnIfRunning(ctx context.Context, change *configfile.Change) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	st, err := c.daemon().FetchVMStatus(ctx, change.VM)
	if err != nil || st.Node != change.Host {
		return
	}
	if p := &st.Pairs[0]; p.Speaker != "" && p.State != pair.Stopped.String() {
		fmt.Fprintf(c.err, "warning: %s still runs on host %s. Removing its entry does not shut it down.\n"+
			"  To end it for good, run colod delete %[1]s before you reload or restart colod.\n"+
			"  To undo the removal, run mv %[3]s %[4]s\n",
			termsafe.Line(p.Pair), termsafe.Line(p.Speaker), usertext.QuoteWord(change.Backup), usertext.QuoteWord(strings.TrimSuffix(change.Backup, "~")))
	}
}

func (c *cli) changedConfig(change *configfile.Change, what string) error {
	if !change.Changed {
		_, err := fmt.Fprintf(c.out, "%s: nothing was changed\n", change.File)
		return err
	}
	_, err := fmt.Fprintf(c.out, "%s %s; the old file is %s\n", change.File, termsafe.Line(what), change.Backup)
	fmt.Fprintln(c.err, "next: colod reload")
	return err
}
