package cli

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/renewal"
	"colod/cmd/internal/admin/setup"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/coordinator/site"
	"colod/internal/util/termsafe"
)

func (c *cli) certReplaceCommand() *cobra.Command {
	var file string
	var isDone bool
	var off []string
	cmd := &cobra.Command{
		Use:   "replace",
		Short: "Replace the authorities and all certificates, so that the old keys open nothing",
		Long: `Replace gives the site new certificate authorities, and each host new keys. Run it on any host.
It needs no ssh, and the VMs stay protected. The witness restarts twice, for a few seconds.
colod host remove does this too, unless the host is lost.

First switch off each lost host that you have removed, and name it with --off. If it is only cut off,
it may still run VMs, and after the replacement it can no longer learn that it must end them.

It needs every host. If one is off, or if you interrupt the command, the hosts continue later by
themselves, and the old keys work until then. The exit status is 0 once both authorities are new.

Certificates that you have made with the old authority, as for clients of the API, stop working.`,
		Example: "  colod cert replace",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := config.LoadToExtend(file)
			if err != nil {
				return err
			}
			if isDone {
				return c.confirmReplaced(cmd.Context(), cfg)
			}
			r := c.replaceAuthorities(cmd.Context(), cfg, false, off...)
			if c.json {
				c.printJSON(r)
			} else {
				for _, line := range describeReplacement(r, cfg) {
					fmt.Fprintln(c.out, termsafe.Line(line))
				}
			}
			if !r.Hosts || !r.Etcd {
				return &silentError{exitFailed}
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&file, "config", defaultConfig, "configuration file")
	cmd.Flags().StringSliceVar(&off, "off", nil, "a lost host that you have removed and switched off")
	cmd.Flags().BoolVar(&isDone, "done", false, "replace nothing, and end the warning: you have withdrawn the old keys yourself")
	return cmd
}

func (c *cli) confirmReplaced(ctx context.Context, cfg *config.Config) error {
	h := renewal.Host{Config: site.FollowWitness(cfg)}
	if err := h.ConfirmReplaced(ctx); err != nil {
		return err
	}
	if c.json {
		c.printJSON(renewal.Replacement{Hosts: true, Etcd: true})
	} else {
		fmt.Fprintln(c.out, "Within 10 s, colod status stops warning of the old keys.")
	}
	return nil
}

// replacementWait is how long a command waits for the next step of another machine. A daemon needs
// up to 10 s to notice a request, and as long to read new files.
const replacementWait = 45 * time.Second

// replaceAuthorities runs renewal.Host.Replace on the host of cfg.
func (c *cli) replaceAuthorities(ctx context.Context, cfg *config.Config, again bool, off ...string) renewal.Replacement {
	h := renewal.Host{Config: site.FollowWitness(cfg), Wait: replacementWait, FetchCluster: client.Socket(cfg.API.Socket).FetchCluster}
	if dir, err := setup.FindCADir(); err == nil && os.Geteuid() == 0 {
		h.CADir = dir
	}
	if !c.json {
		h.OnReplacing = func() { fmt.Fprintln(c.err, "replacing the certificate authorities, which takes about a minute") }
	}
	return h.Replace(ctx, again, off...)
}

// describeReplacement says what has become of the authorities, and what is left for a person.
func describeReplacement(r renewal.Replacement, cfg *config.Config) (lines []string) {
	switch {
	case r.Pending:
		lines = []string{"The old keys still work, because the authorities are not replaced yet: " + r.Reason + ". The hosts continue by themselves, and colod status warns until they have finished."}
	case !r.Hosts:
		return []string{"No authority was replaced: " + r.Reason + "."}
	case !r.Etcd:
		lines = []string{"The hosts' authority is replaced, but the old keys still open the witness: " + r.Reason + "."}
	default:
		lines = []string{"The authorities are replaced, and the old keys open nothing."}
	}
	if r.Pending || r.Etcd {
		lines = append(lines, "After the replacement, save /root/colod-ca and the witness's directory in /var/lib/colod-witness again, because older copies do not work. "+
			"Without a new copy, replace a lost witness by an empty one: colod setup --witness.")
	}
	if cfg.API.Listen != "" {
		lines = append(lines, "The new authority cuts off the clients of the API. Once it is in use, give them the new "+cfg.TLS.CA+", and new certificates if theirs are from the old authority.")
	}
	return lines
}
