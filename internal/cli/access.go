package cli

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/web"
	"colod/internal/certs"
)

// certClientCommand makes what a caller of the API over TLS shows.
func (c *cli) certClientCommand() *cobra.Command {
	var dir, caDir, role string
	var days int
	cmd := &cobra.Command{
		Use:   "client NAME",
		Short: "Make a certificate for a client of the API: NAME.pem and NAME.key",
		Long: `Client makes a certificate for a person or program that uses the API at api.listen.
The role read allows to see everything, and operate also to change things.`,
		Example: `  colod cert client prometheus --role read --ca-dir /root/colod-ca/nodes
  colod cert client alice --role operate --ca-dir /root/colod-ca/nodes --days 90`,
		Args: rangeArgs(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			r, err := web.ParseRole(role)
			if err != nil {
				return usageError(err)
			}
			name := args[0]
			if name == "" || name != filepath.Base(name) || name[0] == '.' {
				return usageError(fmt.Errorf("%q cannot be a client's name: it becomes the files' name", name))
			}
			caDir = cmp.Or(caDir, dir)
			a, err := certs.LoadAuthority(filepath.Join(caDir, "ca.pem"), filepath.Join(caDir, "ca.key"))
			if err != nil {
				return explainMissingAuthority(err)
			}
			n, err := a.IssueClient(name, web.RoleURI(r), validity(days))
			if err != nil {
				return err
			}
			cert, key := filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")
			if err := n.Save(cert, key); err != nil {
				return err
			}
			return c.made(cert, key, time.Now().Add(validity(days)))
		},
	}
	cmd.Flags().StringVar(&dir, "dir", ".", "directory of the new files")
	cmd.Flags().StringVar(&caDir, "ca-dir", "", "directory of ca.pem and ca.key (default: --dir)")
	cmd.Flags().StringVar(&role, "role", "read", "read or operate")
	cmd.Flags().IntVar(&days, "days", 365, "validity in days, at most the authority's")
	return cmd
}

func (c *cli) tokenCommand() *cobra.Command {
	var role string
	var add, revoke bool
	cmd := &cobra.Command{
		Use:   "token NAME",
		Short: "Make a token for a client of the API",
		Long: `Token prints a new token. With --add it is valid on all hosts at once, in place of an earlier one of
this name, until --revoke. colod keeps only a hash, so the token is shown only once.

Without --add, the command also prints a line for the file that api.tokens names. Append the line to
make the token valid on one host, and remove it to revoke the token.`,
		Example: `  colod token alice --role operate --add
  colod token alice --revoke
  colod token grafana --json`,
		Args: rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			key := "api.tokens." + args[0]
			if revoke {
				return c.revokeToken(cmd.Context(), args[0], key)
			}
			r, err := web.ParseRole(role)
			if err != nil {
				return usageError(err)
			}
			token, line, err := web.NewToken(args[0], r)
			if err != nil {
				return usageError(err)
			}
			text := fmt.Sprintf("token (shown only now): %s\n", token)
			if add {
				answer, err := c.sendChange(cmd.Context(), api.SiteChange{Set: map[string]string{key: strings.TrimPrefix(line, args[0]+" ")}})
				if err != nil {
					return err
				}
				c.showChange(&api.SiteAnswer{Hosts: answer.Hosts})
			} else {
				text += fmt.Sprintf("line for api.tokens:    %s\n", line)
			}
			if c.json {
				c.printJSON(map[string]string{"token": token, "line": line})
				return nil
			}
			_, err = fmt.Fprint(c.out, text)
			return err
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&add, "add", false, "make the token valid on all hosts")
	cmd.Flags().BoolVar(&revoke, "revoke", false, "end a token that --add has made")
	cmd.MarkFlagsMutuallyExclusive("add", "revoke")
	cmd.Flags().StringVar(&role, "role", "read", "read or operate")
	return cmd
}

func (c *cli) revokeToken(ctx context.Context, name, key string) error {
	answer, err := c.sendChange(ctx, api.SiteChange{Unset: []string{key}})
	if err != nil {
		return err
	}
	if c.json {
		c.printJSON(answer)
		return nil
	}
	fmt.Fprintf(c.out, "token %s is revoked\n", safe(name))
	c.showChange(&api.SiteAnswer{Hosts: answer.Hosts})
	return nil
}
