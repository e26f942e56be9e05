package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/configfile"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/internal/util/termsafe"
)

func (c *cli) siteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "site",
		Short: "Show the settings that all hosts share, and conflicts with their files",
		Long: `Site shows what was changed with colod set and is not in the hosts' configuration files, who changed
it, and what is pending. It names conflicts, keys in which the files differ, and hosts that have not
caught up.`,
		Example: "  colod site\n  colod site --json",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := c.client().Site(cmd.Context())
			if err != nil {
				return explainSiteError(err)
			}
			if c.json {
				c.printJSON(s)
			} else {
				printSite(c.out, s)
			}
			return nil
		},
	}
	c.socketFlag(cmd)
	return cmd
}

// explainSiteError gives an error of a request about the site its exit status.
func explainSiteError(err error) error {
	if api.CodeOf(err) == api.CodeWrongChange {
		return usageError(err)
	}
	return client.MarkUnreachable(err)
}

func printSite(w io.Writer, s *api.Site) {
	fmt.Fprintf(w, "revision %d, VMs: %s\n", s.Revision, termsafe.Line(cmp.Or(strings.Join(s.Pairs, ", "), "none")))
	if s.Problem != "" {
		fmt.Fprintf(w, "WARNING: this may be out of date, and nothing can be changed: %s\n", termsafe.Line(s.Problem))
	}
	if len(s.Settings) == 0 {
		fmt.Fprintln(w, "no settings besides the hosts' files")
	} else {
		tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintln(tw, "\nVM\tKEY\tSINCE\tCHANGED BY\tVALUE")
		for _, v := range s.Settings {
			since := v.Time.Local().Format("2006-01-02 15:04")
			if v.Pending {
				since = "next start"
			}
			fmt.Fprintf(tw, "%s\t%s\t%s\t%s on host %s\t%s\n", termsafe.Line(cmp.Or(v.Pair, "-")), termsafe.Line(v.Key), since,
				termsafe.Line(cmp.Or(v.By, "colod")), termsafe.Line(v.Node), termsafe.Line(v.Value))
		}
		tw.Flush()
	}
	lines := formatHosts(s.Hosts)
	for _, d := range s.Differences {
		var values []string
		for _, host := range slices.Sorted(maps.Keys(d.Values)) {
			values = append(values, fmt.Sprintf("%q on host %s", d.Values[host], host))
		}
		lines = append(lines, fmt.Sprintf("the files differ in %s: %s; colod set gives all hosts one value", strings.TrimSpace(d.Pair+" "+d.Key), strings.Join(values, ", ")))
	}
	if len(lines) > 0 {
		fmt.Fprintln(w)
	}
	for _, line := range lines {
		fmt.Fprintln(w, termsafe.Line(line))
	}
}

func (c *cli) configSaveCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "save",
		Short: "Write the site's settings into this host's configuration file",
		Long: `Save writes what was changed with colod set into the VMs' entries and into notify, and takes removed
VMs out. You need it before you edit a VM's addresses, paths, disks or network cards in the file.
Pending settings and copy_rate are left out.

An entry that changes loses its comments. All other text stays, and the old file is kept beside the
new one, with ~ added to its name.`,
		Example: "  colod config save",
		Args:    noArgs,
		RunE: func(*cobra.Command, []string) error {
			change, saved, err := configfile.SaveSettings(file)
			if err != nil {
				return err
			}
			if c.json {
				c.printJSON(map[string]any{"file": change.File, "changed": change.Changed, "backup": change.Backup, "saved": append([]string{}, saved...)})
				return nil
			}
			return c.changedConfig(change, "has the settings of "+strings.Join(saved, ", "))
		},
	}
	cmd.Flags().StringVar(&file, "config", defaultConfig, "configuration file")
	return cmd
}
