package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/health"
	"colod/coordinator/site/hostapi"
	"colod/internal/util/termsafe"
)

func (c *cli) auditCommand() *cobra.Command {
	var limit int
	var allHosts bool
	cmd := &cobra.Command{
		Use:   "audit [VM]",
		Short: "Show who requested which operation, and the result",
		Long: `Audit shows the last entries of the hosts' audit logs: requested operations, and fencing. Each
log is audit.log in state_dir, with one JSON object per line. --json prints only this host's,
unless you add --all-hosts.`,
		Example: "  colod audit\n  colod audit web1 --limit 20 --json",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), client.AnswerTimeout)
			defer cancel()
			name := ""
			if len(args) == 1 {
				name = args[0]
			}
			all, err := c.client().Audit(ctx, limit, name)
			if err != nil {
				return client.ExplainTimeout(err)
			}
			if allHosts || !c.json {
				all = append(all, fetchOtherAudits(ctx, c, limit, name)...)
				slices.SortStableFunc(all, func(a, b api.AuditEntry) int { return a.Time.Compare(b.Time) })
				all = all[max(len(all)-limit, 0):]
			}
			if len(all) == 0 {
				if _, err := c.fetchStatus(ctx, args); err != nil {
					return err
				}
			}
			if c.json {
				c.printJSON(all)
				return nil
			}
			tw := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "TIME\tWHO\tVM\tWHAT\tRESULT\tTOOK\tDETAILS")
			for _, e := range all {
				var details []string
				for _, k := range slices.Sorted(maps.Keys(e.Args)) {
					b, err := json.Marshal(e.Args[k])
					if err != nil {
						return err
					}
					details = append(details, k+"="+string(b))
				}
				if details = append(details, "host="+e.Node); e.Error != "" {
					details = append(details, fmt.Sprintf("%q", e.Error))
				}
				fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", e.Time.Local().Format("2006-01-02 15:04:05"), safe(e.Who.Name), safe(e.Pair), safe(e.What), safe(e.Outcome),
					(time.Duration(e.TookMS) * time.Millisecond).String(), termsafe.Line(strings.Join(details, " ")))
			}
			return tw.Flush()
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().IntVar(&limit, "limit", 100, "how many entries to show")
	cmd.Flags().BoolVar(&allHosts, "all-hosts", false, "with --json: the entries of the other hosts too")
	return cmd
}

func fetchOtherAudits(ctx context.Context, c *cli, limit int, vm string) (all []api.AuditEntry) {
	st, err := c.fetchStatus(ctx, nil)
	if err != nil {
		return nil
	}
	var hosts []string
	for _, peer := range health.ListPeers(st.Pairs) {
		hosts = append(hosts, peer.Node)
	}
	if site, err := c.daemon().FetchOverview(ctx); err == nil {
		for _, h := range site.Hosts {
			if h.Up && h.Name != st.Node && !slices.Contains(hosts, h.Name) {
				hosts = append(hosts, h.Name)
			}
		}
	}
	query := url.Values{"limit": {strconv.Itoa(limit)}, "pair": {vm}}.Encode()
	for _, host := range hosts {
		var more []api.AuditEntry
		if err := c.daemon().Call(ctx, http.MethodGet, hostapi.Route(host)+"/audit?"+query, nil, &more); err != nil {
			fmt.Fprintln(c.err, termsafe.Line(fmt.Sprintf("warning: the entries of host %s are missing: %v", host, err)))
		}
		all = append(all, more...)
	}
	return all
}
