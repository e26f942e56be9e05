package cli

import (
	"cmp"
	"fmt"
	"log"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/renewal"
	"colod/cmd/internal/admin/setup"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/coordinator/site"
	"colod/internal/certs"
	"colod/internal/exitcode"
	"colod/internal/util/termsafe"
)

func (c *cli) certRenewCommand() *cobra.Command {
	var h renewal.Host
	var file string
	var due bool
	cmd := &cobra.Command{
		Use:   "renew",
		Short: "Renew the certificates of all hosts and of the witness now",
		Long: `Renew makes the certificates of all hosts and of the witness valid for two years from now. Run
it as root on any host. It needs no ssh, restarts nothing, and no VM notices it. The keys stay.
A host that is off renews its certificates when it is back. A certificate or an authority that
is not valid yet, because a fast clock has made it, becomes valid now.

You rarely need it: colod-cert-renew.timer renews each certificate 180 days before it expires.

Certificates of the playbooks, and those of an authority that the host does not hold, are left
alone. The exit status is 1 if a renewal has failed, or if a machine has not answered.`,
		Example: "  colod cert renew\n  colod cert renew --json",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if h.Config, err = config.LoadToExtend(file); err != nil {
				return err
			}
			h.Config = site.FollowWitness(h.Config)
			h.FetchCluster = client.Socket(h.Config.API.Socket).FetchCluster
			if h.CADir == "" {
				if h.CADir, err = setup.FindCADir(); err != nil {
					return err
				}
			}
			var results []renewal.Result
			if due {
				results = h.RenewDue(cmd.Context())
			} else {
				if !c.json && isTerminal(c.err) {
					fmt.Fprintln(c.err, "Renewing. The other machines need about 10 s.")
				}
				if results, err = h.RenewAll(cmd.Context()); err != nil {
					return err
				}
			}
			if cmd.Context().Err() != nil {
				return fmt.Errorf("%w; all certificates are usable, and machines that were asked still renew theirs", exitcode.ErrInterrupted)
			}
			c.printRenewals(results)
			if !renewal.Complete(results) {
				return &silentError{exitFailed}
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&file, "config", defaultConfig, "configuration file")
	f.StringVar(&h.CADir, "ca-dir", "", "directory of the authorities (default: colod-ca in the home directory)")
	f.BoolVar(&due, "due", false, "what the timer runs: renew only what expires within 180 days, here and on the witness")
	f.DurationVar(&h.Wait, "wait", 30*time.Second, "how long to wait for the other hosts, and for the witness")
	return cmd
}

func (c *cli) printRenewals(results []renewal.Result) {
	if c.json {
		c.printJSON(map[string]any{"complete": renewal.Complete(results), "certificates": append([]renewal.Result{}, results...)})
		return
	}
	if len(results) == 0 {
		return
	}
	tw := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "MACHINE\tCERTIFICATE\tSTATE\tVALID UNTIL")
	for _, r := range results {
		end := "-"
		if !r.NotAfter.IsZero() {
			end = r.NotAfter.UTC().Format(time.DateOnly)
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\n", safe(r.Machine), safe(cmp.Or(r.Certificate, "-")), safe(string(r.State)), end)
	}
	tw.Flush()
	last := ""
	for _, r := range results {
		if line := termsafe.Line(r.Machine + ": " + r.Reason); r.Reason != "" && line != last {
			fmt.Fprintf(c.out, "\n%s\n", line)
			last = line
		}
	}
}

// certFollowCommand is the service that colod setup installs beside Debian's etcd.
func (c *cli) certFollowCommand() *cobra.Command {
	var files certs.Paths
	cmd := &cobra.Command{
		Use:    "follow ENDPOINT",
		Short:  "Install the renewed certificates that the hosts leave for this machine's etcd",
		Hidden: true,
		Args:   rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			restart, err := renewal.Follow(cmd.Context(), args[0], files, log.New(c.err, "", 0).Printf)
			if restart {
				return &silentError{renewal.RestartStatus}
			}
			return err
		},
	}
	cmd.Flags().StringVar(&files.CA, "ca", "", "certificate of etcd's authority")
	cmd.Flags().StringVar(&files.Cert, "cert", "", "certificate of this member")
	cmd.Flags().StringVar(&files.Key, "key", "", "its key")
	return cmd
}
