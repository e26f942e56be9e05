package cli

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/config"
	"colod/internal/certs"
)

func (c *cli) certCommand() *cobra.Command {
	var dir, name string
	var days int
	ca := &cobra.Command{
		Use:   "ca",
		Short: "Make the authority: ca.pem for every host, and ca.key, which you keep safe",
		Example: `  colod cert ca --dir /root/colod-ca/nodes
  colod cert ca --dir . --name "colod rack 7" --days 3650`,
		Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			a, err := certs.NewAuthority(name, validity(days))
			if err != nil {
				return err
			}
			cert, key := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key")
			if err := a.Save(cert, key); err != nil {
				return err
			}
			return c.made(cert, key, a.Cert.NotAfter)
		},
	}
	ca.Flags().StringVar(&dir, "dir", ".", "directory of the files")
	ca.Flags().StringVar(&name, "name", "colod authority", "name shown in the certificate")
	ca.Flags().IntVar(&days, "days", 3650, "validity in days")

	var hostDir, caDir string
	var hostDays int
	var addresses []net.IP
	host := &cobra.Command{
		Use:   "host NAME",
		Short: "Make a host's certificate and key: NAME.pem and NAME.key",
		Long: `Host makes the certificate that NAME shows to other hosts, for hosts that are set up by hand.
colod uses it once you copy the files to tls.cert and tls.key of its configuration, readable by
the user colod. To renew the certificates of a site, use colod cert renew.

With --address it makes the certificate of an etcd member with these addresses. Use a separate
authority for etcd, because a certificate of etcd's authority can change which host is the
primary.`,
		Example: `  colod cert host c --ca-dir /root/colod-ca/nodes
  colod cert host member1 --address 198.51.100.11 --ca-dir /root/colod-ca/etcd`,
		Args: rangeArgs(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			if !config.ValidNodeName(args[0]) {
				return usageError(fmt.Errorf("%q is not a host name; use a DNS name such as a or host1.example.org", args[0]))
			}
			caDir = cmp.Or(caDir, hostDir)
			a, err := certs.LoadAuthority(filepath.Join(caDir, "ca.pem"), filepath.Join(caDir, "ca.key"))
			if err != nil {
				return explainMissingAuthority(err)
			}
			var n *certs.Host
			if len(addresses) > 0 {
				n, err = a.IssueMember(args[0], addresses, validity(hostDays))
			} else {
				n, err = a.Issue(args[0], validity(hostDays))
			}
			if err != nil {
				return err
			}
			cert, key := filepath.Join(hostDir, args[0]+".pem"), filepath.Join(hostDir, args[0]+".key")
			if err := n.Save(cert, key); err != nil {
				return err
			}
			return c.made(cert, key, time.Now().Add(validity(hostDays)))
		},
	}
	host.Flags().StringVar(&hostDir, "dir", ".", "directory of the new files")
	host.Flags().StringVar(&caDir, "ca-dir", "", "directory of ca.pem and ca.key (default: --dir)")
	host.Flags().IPSliceVar(&addresses, "address", nil, "address of a member of etcd; may be given several times")
	host.Flags().IntVar(&hostDays, "days", 730, "validity in days, at most the authority's")
	return group(&cobra.Command{Use: "cert", Short: "Renew, replace and make certificates"},
		c.certRenewCommand(), c.certReplaceCommand(), ca, host, c.certClientCommand(), c.certFollowCommand())
}

// explainMissingAuthority names the existing authority first: the other hosts would not trust a new
// one.
func explainMissingAuthority(err error) error {
	return fmt.Errorf("%w; name its directory with --ca-dir (colod setup uses /root/colod-ca/nodes). For a new site, colod cert ca makes one", err)
}

func validity(days int) time.Duration { return time.Duration(days) * 24 * time.Hour }

func (c *cli) made(cert, key string, until time.Time) error {
	if c.json {
		c.printJSON(map[string]any{"cert": cert, "key": key, "not_after": until.UTC().Format(time.RFC3339)})
		return nil
	}
	_, err := fmt.Fprintf(c.out, "made %s and %s, valid until %s\n", cert, key, until.UTC().Format(time.DateOnly))
	return err
}
