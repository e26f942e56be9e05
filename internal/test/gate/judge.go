package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// standing is what the receipts say about a unit, or about one of its tests that was skipped.
type standing struct {
	Unit    string `json:"unit"`
	Test    string `json:"test,omitempty"`
	Result  result `json:"result"` // "" if no attempt has ended
	Reason  string `json:"reason,omitempty"`
	Seconds int    `json:"seconds,omitempty"`
	Failed  int    `json:"failed_attempts,omitempty"`
	Stopped int    `json:"stopped_attempts,omitempty"`
}

// findDecisive returns the newest pass or failure for the unit's files. A machine that cannot run the
// unit takes neither away.
func findDecisive(u unit, all []receipt) (last receipt, attempts map[result]int) {
	attempts = map[result]int{}
	for _, r := range all {
		if r.Unit != u.name || r.Key != u.key {
			continue
		}
		attempts[r.Result]++
		if r.Result == passed || r.Result == failed || r.Result == notRun && (last.Result == "" || last.OnlyProbed) {
			last = r
		}
	}
	return last, attempts
}

// judgeUnits turns "not run here" into a failure where its reason has a word of require, or require has "all".
func judgeUnits(units []unit, all []receipt, require []string) (rows []standing) {
	var madeUp []string
	for _, u := range units {
		if r, _ := findDecisive(u, all); r.Result == passed {
			madeUp = append(madeUp, r.Passed...)
		}
	}
	for _, u := range units {
		r, attempts := findDecisive(u, all)
		rows = append(rows, standing{Unit: u.name, Result: r.Result, Reason: r.Reason, Seconds: r.Seconds, Failed: attempts[failed], Stopped: attempts[stopped]})
		for _, s := range r.Skipped {
			if !slices.Contains(madeUp, s.Test) {
				rows = append(rows, standing{Unit: u.name, Test: s.Test, Result: notRun, Reason: s.Reason})
			}
		}
	}
	for i, row := range rows {
		if row.Result == notRun && slices.ContainsFunc(require, func(word string) bool { return word == "all" || strings.Contains(strings.ToLower(row.Reason), word) }) {
			rows[i].Result, rows[i].Reason = failed, "required, but not run here: "+row.Reason
		}
	}
	return rows
}

// printTable returns how many rows have each result.
func printTable(out io.Writer, rows []standing) map[result]int {
	counts, seconds := map[result]int{}, 0
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nUNIT\tRESULT\tTIME\tNOTE")
	for _, row := range rows {
		counts[row.Result]++
		seconds += row.Seconds
		note := row.Reason
		if row.Failed+row.Stopped > 0 {
			note += fmt.Sprintf(" (attempts: %d failed, %d stopped)", row.Failed, row.Stopped)
		}
		if row.Test != "" {
			row.Unit, note = "  one test", row.Test+": "+note
		}
		fmt.Fprintf(w, "%s\t%s\t%d:%02d\t%s\n", row.Unit, cmp.Or(row.Result, "to do"), row.Seconds/60, row.Seconds%60, strings.TrimSpace(note))
	}
	w.Flush()
	fmt.Fprintf(out, "%d passed, %d failed, %d not run here, %d to do; %d minutes\n", counts[passed], counts[failed], counts[notRun], counts[""], seconds/60)
	return counts
}
