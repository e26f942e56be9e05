package cli

import (
	"context"
	"fmt"
	"strings"

	"colod/compare/report"
	"colod/coordinator/api"
	"colod/internal/util/termsafe"
)

// applySuggestions is colod report suggest --apply. It gives the VM each suggested tolerance whose
// cause is certain and that has no warning. For the others, it prints the command that adds them.
func (c *cli) applySuggestions(ctx context.Context, name string, all []report.Suggestion) (err error) {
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
			fmt.Fprintf(c.out, "not added: %s; %s\n  %s\n", termsafe.Line(s.Name), termsafe.Line(why), termsafe.Line(s.Command))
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
