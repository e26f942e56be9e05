package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/server/web"
	"colod/coordinator/site"
	"colod/internal/certs"
)

// This file has colod access and colod cert client, which give and revoke access to the web page
// and the API. Tokens and revocations are stored among the settings that all hosts share.

// certClientCommand makes the certificate with which a caller of the API identifies itself over
// TLS.
func (c *cli) certClientCommand() *cobra.Command {
	var dir, caDir, role string
	var days int
	cmd := &cobra.Command{
		Use:   "client NAME",
		Short: "Make a certificate for a client of the API: NAME.pem and NAME.key",
		Long: `Client makes a certificate for a person or program that uses the API at api.listen.
The role metrics may only get /metrics. The role read may see everything but what a VM has sent
or shown. The role operate may see that too, and change things.
colod access delete NAME --certificate revokes it.`,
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
			if err := refuseWitnessAuthority(filepath.Join(caDir, "ca.pem"), defaultConfig); err != nil {
				return err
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

// refuseWitnessAuthority fails if the configuration at path names the authority ca for etcd. A
// machine without a configuration cannot tell, so the hosts refuse such a certificate too.
func refuseWitnessAuthority(ca, path string) error {
	if cfg, err := config.Load(path); err == nil && cfg.Arbiter.Etcd != nil && certs.Shared(ca, cfg.Arbiter.Etcd.CA) {
		return fmt.Errorf("%s is the witness's authority, so this client could decide which host is the primary: use another authority, or make a token with colod access create", ca)
	}
	return nil
}

// tokenKeys begins the site's key of each token.
const tokenKeys = "api.tokens."

func (c accessCommands) accessCommand() *cobra.Command {
	var role string
	var days uint16
	create := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a token, and print it",
		Long: `Create prints a new token, which is valid on all hosts at once. It replaces an earlier token of this
name. colod keeps only a hash, so the token is shown only once. The token expires after a year.
From 30 days before that, colod status, the messages and the alerts report it.

With --print-only, the token is not valid yet, and the command also prints a line for the file that
api.tokens names. Append the line to make the token valid on one host, and remove it to revoke the token.`,
		Example: "  colod access create alice --role operate\n  colod access create grafana --print-only --json",
		Args:    rangeArgs(1, 1),
	}
	create.Flags().StringVar(&role, "role", "read", "metrics: may only get /metrics; read: may only look; operate: may also change things")
	create.Flags().Uint16Var(&days, "days", 365, "validity in days; 0: the token never expires")
	printOnly := create.Flags().Bool("print-only", false, "do not make the token valid")
	create.RunE = func(cmd *cobra.Command, args []string) error {
		return c.createToken(cmd.Context(), args[0], role, validity(int(days)), !*printOnly)
	}
	list := &cobra.Command{
		Use: "list", Short: "List the tokens of all hosts, and the revoked certificates", Example: "  colod access list", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.listTokens(cmd.Context()) },
	}
	remove := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"revoke"}, Short: "Revoke a token or a client's certificates on all hosts",
		Long: `Delete revokes the token NAME. With --certificate, it revokes all client certificates with that name
instead, also those that are made later. colod audit shows the name of each caller.`,
		Example: "  colod access delete alice\n  colod access delete alice --certificate", Args: rangeArgs(1, 1),
	}
	isCertificate := remove.Flags().Bool("certificate", false, "revoke the client certificates with this name")
	remove.RunE = func(cmd *cobra.Command, args []string) error { return c.revoke(cmd.Context(), args[0], *isCertificate) }
	for _, cmd := range []*cobra.Command{create, list, remove} {
		c.socketFlag(cmd)
	}
	return group(&cobra.Command{
		Use: "access", Short: "Create, list or delete tokens for the web page and the API",
		Long: "A token lets a person or program use the web page and the API over TLS. colod set api.listen=:7443\nturns that on.",
	}, create, list, remove)
}

// createToken prints a new token. With add, all hosts accept it. A lifetime of 0 has no end.
func (c accessCommands) createToken(ctx context.Context, name, role string, lifetime time.Duration, add bool) error {
	r, err := web.ParseRole(role)
	if err != nil {
		return usageError(err)
	}
	token, line, err := web.NewToken(name, r)
	if err != nil {
		return usageError(err)
	}
	text := fmt.Sprintf("token (shown only now): %s\n", token)
	made := map[string]string{"token": token}
	if lifetime > 0 {
		end := time.Now().Add(lifetime).UTC()
		line, made["expires"] = web.AddEnd(line, end), end.Format(time.RFC3339)
		text += fmt.Sprintf("valid until:            %s\n", end.Format(time.DateOnly))
	}
	if made["line"] = line; add {
		if older := c.listOlderHosts(ctx); lifetime > 0 && older != "" {
			return fmt.Errorf("host %s has an older colod, which accepts no token that expires: upgrade it first, or add --days 0", older)
		}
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
		c.printJSON(made)
		return nil
	}
	_, err = fmt.Fprint(c.out, text)
	return err
}

// listOlderHosts returns the names of the hosts that are known to lack tokens with an end and revoked
// certificates, or "". If the daemon does not answer, the change that follows reports that.
func (c accessCommands) listOlderHosts(ctx context.Context) string {
	cluster, err := c.client().Cluster(ctx)
	if err != nil {
		return ""
	}
	var older []string
	for i := range cluster.Nodes {
		if n := &cluster.Nodes[i]; len(n.Answers) > 0 && !n.KnowsAccessEnds() {
			older = append(older, safe(n.Name))
		}
	}
	return strings.Join(older, ", host ")
}

func (c accessCommands) listTokens(ctx context.Context) error {
	shared, err := c.client().Site(ctx)
	if err != nil {
		return explainSiteError(err)
	}
	type token struct {
		Name    string    `json:"name"`
		Role    string    `json:"role"`
		Created time.Time `json:"created"`
		By      string    `json:"by"`
		Expires time.Time `json:"expires,omitzero"`
	}
	tokens := []token{}
	var revoked []string
	for _, s := range shared.Settings {
		if client, is := strings.CutPrefix(s.Key, tokenKeys+site.CertificateMark); is {
			plain, _ := url.QueryUnescape(client) // a name that is not escaped is shown as it is
			revoked = append(revoked, cmp.Or(plain, client))
		} else if name, is := strings.CutPrefix(s.Key, tokenKeys); is && s.Pair == "" {
			role, text, _ := strings.Cut(s.Value, " ")
			end, _ := time.Parse(time.RFC3339, text) // zero for a token without an end
			tokens = append(tokens, token{name, role, s.Time, s.By, end})
		}
	}
	if c.json {
		c.printJSON(tokens)
		return nil
	}
	if len(revoked) > 0 {
		defer fmt.Fprintf(c.out, "revoked certificates: %s\n", safe(strings.Join(revoked, ", ")))
	}
	if len(tokens) == 0 {
		_, err := fmt.Fprintln(c.out, "there are no tokens, apart from any in the file that api.tokens names")
		return err
	}
	w := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tROLE\tCREATED\tBY\tEXPIRES")
	for _, t := range tokens {
		end := "never"
		if !t.Expires.IsZero() {
			end = t.Expires.Local().Format("2006-01-02 15:04")
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", safe(t.Name), safe(t.Role), t.Created.Local().Format("2006-01-02 15:04"), safe(t.By), end)
	}
	return w.Flush()
}

// revoke revokes a token, or all certificates of a client.
func (c accessCommands) revoke(ctx context.Context, name string, isCertificate bool) error {
	change, done := api.SiteChange{Unset: []string{tokenKeys + name}}, "token %s is revoked\n"
	switch {
	case isCertificate:
		change = api.SiteChange{Set: map[string]string{tokenKeys + site.NameRevocation(name): site.Revoked}}
		done = "all certificates with the name %s are revoked\n"
	case strings.HasPrefix(name, site.CertificateMark): // that would remove a revocation
		return usageError(errors.New("no token has such a name; --certificate revokes a certificate"))
	}
	answer, err := c.sendChange(ctx, change)
	if api.CodeOf(err) == api.CodeWrongChange && !isCertificate {
		return fmt.Errorf("%w; to revoke a client's certificate, add --certificate", err)
	}
	if err != nil {
		return err
	}
	if c.json {
		c.printJSON(answer)
	} else {
		fmt.Fprintf(c.out, done, safe(name))
		c.showChange(&api.SiteAnswer{Hosts: answer.Hosts})
	}
	if !isCertificate {
		return nil
	}
	if older := c.listOlderHosts(ctx); older != "" {
		return fmt.Errorf("host %s has an older colod, and accepts these certificates until it is upgraded", older)
	}
	return nil
}
