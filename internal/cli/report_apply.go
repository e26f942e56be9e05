package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"colod/coordinator/api"
	"colod/internal/admin/daemon"
	"colod/internal/admin/remote"
	"colod/internal/divergence/report"
	"colod/internal/util/termsafe"
)

// applySuggestions adds the harmless tolerances that the reports of the primary's host suggest.
func (c *cli) applySuggestions(ctx context.Context, f *reportFlags, args []string, filter report.Filter) error {
	if f.dir != "" {
		return usageError(errors.New("--apply changes a VM of the running daemon: leave --dir out"))
	}
	name, err := c.answeringPair(ctx, args)
	if err != nil {
		return err
	}
	all := report.Suggest(func(yield func(*report.Report) bool) {
		err = c.client().PrimaryReports(ctx, name, filter, func(r *report.Report) error {
			yield(r) // Suggest reads them all
			return nil
		})
	})
	if err != nil {
		return daemon.MarkUnreachable(err)
	}
	applied, rules := []string{}, []string{}
	for _, s := range all {
		rule := strings.TrimPrefix(s.Rule, "- ")
		if s.Sure && s.Warning == "" {
			applied, rules = append(applied, s.Name), append(rules, rule)
		} else if !c.json {
			why := "its cause is a guess"
			if s.Warning != "" {
				why = "beware: " + s.Warning
			}
			fmt.Fprintf(c.out, "not added: %s; %s\n  colod set %s %s\n", termsafe.Line(s.Name), why, termsafe.Line(name), termsafe.Line(remote.QuoteWord("tolerances+="+rule)))
		}
	}
	answer := &api.SiteAnswer{Hosts: []api.SiteHost{}}
	if len(rules) > 0 {
		if answer, err = c.sendChange(ctx, api.SiteChange{Pair: name, Append: map[string]string{"tolerances": "[" + strings.Join(rules, ", ") + "]"}}); err != nil {
			return err
		}
	}
	switch {
	case c.json:
		c.printJSON(map[string]any{"version": report.Version, "suggestions": all, "applied": applied, "hosts": answer.Hosts, "new_secondary": answer.NewSecondary})
	case len(applied) == 0:
		fmt.Fprintf(c.out, "%s: no tolerance was added\n", termsafe.Line(name))
	default:
		fmt.Fprintln(c.out, termsafe.Line(name+" has the tolerances "+strings.Join(applied, ", ")))
		c.showChange(&api.SiteAnswer{Hosts: answer.Hosts, NewSecondary: answer.NewSecondary})
	}
	return nil
}
