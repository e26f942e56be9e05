package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/internal/util/termsafe"
)

const noVMsYet = "There are no VMs yet. colod create makes one, and colod protect takes an existing one."

// printStatus writes a line for each VM, each host and the witness, and then what needs attention.
func printStatus(w io.Writer, site *api.Overview) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(cells ...string) {
		for i := range cells {
			cells[i] = termsafe.Line(cmp.Or(cells[i], "-"))
		}
		fmt.Fprintln(tw, strings.Join(cells, "\t"))
	}
	if len(site.Guests) == 0 {
		fmt.Fprintln(tw, noVMsYet)
	} else {
		row("VM", "STATE", "PRIMARY", "SECONDARY", "SINCE")
	}
	for i := range site.Guests {
		p := &site.Guests[i].Status
		row(p.Pair, p.Verdict.Word, p.Speaker, display.FindSecondary(p), display.FormatAge(p.Verdict.Since))
	}
	fmt.Fprintln(tw)
	row("HOST", "STATE", "COLOD", "SINCE")
	for _, mark := range []string{" (here)", ""} {
		for _, h := range site.Hosts {
			if (h.Name == site.Node) == (mark != "") {
				row(h.Name+mark, h.Verdict.Word, h.Version, display.FormatAge(h.Verdict.Since))
			}
		}
	}
	row("witness", site.WitnessVerdict.Word, "", "")
	tw.Flush()

	for _, a := range display.ListAttention(site) {
		fmt.Fprintf(w, "\n%s: %s\n", termsafe.Line(a.Subject), termsafe.Line(a.Why))
		if a.Advice != "" {
			fmt.Fprintf(w, "  What to do: %s\n", termsafe.Line(a.Advice))
		}
	}
	gap := "\n"
	for i := range site.Guests {
		p := &site.Guests[i].Status
		for _, line := range display.FormatCopies(p) {
			fmt.Fprintf(w, "%s%s: %s\n", gap, termsafe.Line(p.Pair), termsafe.Line(line))
			gap = ""
		}
	}
}
