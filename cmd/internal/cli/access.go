package cli

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"text/tabwriter"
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
The role metrics may only get /metrics. The role read may see everything but what a VM has sent
or shown. The role operate may see that too, and change things.`,
		Example: `  colod cert client prometheus --role metrics --ca-dir /root/colod-ca/nodes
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
	cmd.Flags().StringVar(&role, "role", "read", "metrics, read or operate")
	cmd.Flags().IntVar(&days, "days", 365, "validity in days, at most the authority's")
	return cmd
}

// tokenKeys begins the site's key of each token.
const tokenKeys = "api.tokens."

func (c accessCommands) accessCommand() *cobra.Command {
	var role string
	create := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a token, and print it",
		Long: `Create prints a new token, which is valid on all hosts at once. It replaces an earlier token of this
name. colod keeps only a hash, so the token is shown only once.

With --print-only, the token is not valid yet, and the command also prints a line for the file that
api.tokens names. Append the line to make the token valid on one host, and remove it to revoke the token.`,
		Example: "  colod access create alice --role operate\n  colod access create grafana --print-only --json",
		Args:    rangeArgs(1, 1),
	}
	create.Flags().StringVar(&role, "role", "read", "metrics: may only get /metrics; read: may only look; operate: may also change things")
	printOnly := create.Flags().Bool("print-only", false, "do not make the token valid")
	create.RunE = func(cmd *cobra.Command, args []string) error {
		return c.createToken(cmd.Context(), args[0], role, !*printOnly)
	}
	list := &cobra.Command{
		Use: "list", Short: "List the tokens that are valid on all hosts", Example: "  colod access list", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.listTokens(cmd.Context()) },
	}
	remove := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"revoke"}, Short: "Revoke a token on all hosts", Example: "  colod access delete alice", Args: rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.revokeToken(cmd.Context(), args[0]) },
	}
	for _, cmd := range []*cobra.Command{create, list, remove} {
		c.socketFlag(cmd)
	}
	return group(&cobra.Command{
		Use: "access", Short: "Create, list or delete tokens for the web page and the API",
		Long: "A token lets a person or program use the web page and the API over TLS. colod set api.listen=:7443\nturns that on.",
	}, create, list, remove)
}

// createToken prints a new token. With add, all hosts accept it.
func (c accessCommands) createToken(ctx context.Context, name, role string, add bool) error {
	r, err := web.ParseRole(role)
	if err != nil {
		return usageError(err)
	}
	token, line, err := web.NewToken(name, r)
	if err != nil {
		return usageError(err)
	}
	text := fmt.Sprintf("token (shown only now): %s\n", token)
	if add {
		_, value, _ := strings.Cut(line, name+" ")
		answer, err := c.sendChange(ctx, api.SiteChange{Set: map[string]string{tokenKeys + name: value}})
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
}

func (c accessCommands) listTokens(ctx context.Context) error {
	site, err := c.client().Site(ctx)
	if err != nil {
		return explainSiteError(err)
	}
	type token struct {
		Name    string    `json:"name"`
		Role    string    `json:"role"`
		Created time.Time `json:"created"`
		By      string    `json:"by"`
	}
	tokens := []token{}
	for _, s := range site.Settings {
		if name, is := strings.CutPrefix(s.Key, tokenKeys); is && s.Pair == "" {
			role, _, _ := strings.Cut(s.Value, " ")
			tokens = append(tokens, token{name, role, s.Time, s.By})
		}
	}
	switch {
	case c.json:
		c.printJSON(tokens)
		return nil
	case len(tokens) == 0:
		_, err := fmt.Fprintln(c.out, "there are no tokens, apart from any in the file that api.tokens names")
		return err
	}
	w := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tROLE\tCREATED\tBY")
	for _, t := range tokens {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", safe(t.Name), safe(t.Role), t.Created.Local().Format("2006-01-02 15:04"), safe(t.By))
	}
	return w.Flush()
}

func (c accessCommands) revokeToken(ctx context.Context, name string) error {
	answer, err := c.sendChange(ctx, api.SiteChange{Unset: []string{tokenKeys + name}})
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
