package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/internal/util/termsafe"
)

// printReleasedLines writes the three lines that scripts of earlier releases look for in the text
// of the status. Their words must not change. People get the same facts from the verdict and from
// colod show, so a terminal does not get these lines.
func printReleasedLines(w io.Writer, site *api.Overview) {
	gap := "\n"
	for i := range site.Guests {
		p := &site.Guests[i].Status
		add := func(line string) {
			fmt.Fprintf(w, "%s%s: %s\n", gap, termsafe.Line(p.Pair), termsafe.Line(line))
			gap = ""
		}
		if p.EndsWithHost && p.Node == site.Node {
			add("a reboot of this host shuts the guest down")
		}
		if len(p.Pending) > 0 {
			add("pending until the guest's next start: " + strings.Join(p.Pending, " "))
		}
		if b := p.LastBackup; b != nil && b.Error == "" {
			add(fmt.Sprintf("last regular backup: %s ago, %s on node %s", display.FormatAge(b.Time), b.Path, cmp.Or(b.Node, p.Node)))
		}
	}
}
