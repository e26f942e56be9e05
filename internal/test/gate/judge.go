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
	Result  result `json:"result"` // "" if it is due
	Reason  string `json:"reason,omitempty"`
	Commit  string `json:"commit,omitempty"`  // of the last pass
	Seconds int    `json:"seconds,omitempty"` // of the last pass
	Failed  int    `json:"failed_attempts,omitempty"`
	Stopped int    `json:"stopped_attempts,omitempty"`

	pass     receipt // the last one, of whatever code
	isOld    bool    // the pass counts, but is of other code
	needsRun bool    // false for a failure that only lacks its cause
}

// judgeUnit goes through a unit's attempts, the oldest first.
func judgeUnit(u unit, all []receipt) standing {
	s := standing{Unit: u.name}
	var last receipt // the attempt that decides
	var unexplained, explained []string
	for _, r := range all {
		if r.Unit != u.name {
			continue
		}
		holds, isSameCode := r.Key == u.Key || !u.core && r.Own == u.Own, r.Code == u.Code
		switch r.Result {
		case passed:
			if s.pass = r; holds {
				last = r
			}
		case notRun: // a machine that cannot run the unit takes neither a pass nor a failure away
			if holds && (last.Result == "" || last.OnlyProbed) {
				last = r
			}
		case stopped:
			if isSameCode {
				s.Stopped++
			}
		case failed:
			if last = r; !isSameCode {
				last = receipt{} // it may be repaired, but no earlier pass shows that
				continue
			}
			if s.Failed++; r.Cause != "" {
				explained = append(explained, r.Reason+" had failed: "+r.Cause)
			} else if !r.OnlyProbed {
				unexplained = append(unexplained, r.Reason)
			}
		}
	}
	s.Result, s.Commit, s.Seconds = last.Result, s.pass.Commit, s.pass.Seconds
	s.Reason = cmp.Or(last.Reason, strings.Join(explained, "; "))
	s.needsRun, s.isOld = last.Result != passed, last.Result == passed && last.Key != u.Key
	if last.Result != failed && len(unexplained) > 0 {
		s.Result = failed
		s.Reason = strings.Join(unexplained, "; ") + ` had failed with this code: repair it, or add "cause": "TEXT" to its line in ` + receiptsFile
	}
	return s
}

// judgeUnits turns "not run here" into a failure where its reason has a word of require, or require has "all".
func judgeUnits(units []unit, all []receipt, require []string) (rows []standing) {
	var madeUp []string
	for _, u := range units {
		if s := judgeUnit(u, all); s.Result == passed {
			madeUp = append(madeUp, s.pass.Passed...)
		}
	}
	for _, u := range units {
		s := judgeUnit(u, all)
		rows = append(rows, s)
		for _, skipped := range s.pass.Skipped {
			if s.Result == passed && !slices.Contains(madeUp, skipped.Test) {
				rows = append(rows, standing{Unit: u.name, Test: skipped.Test, Result: notRun, Reason: skipped.Reason})
			}
		}
	}
	for i, row := range rows {
		if row.Result == notRun && slices.ContainsFunc(require, func(word string) bool { return word == "all" || strings.Contains(strings.ToLower(row.Reason), word) }) {
			rows[i].Result, rows[i].Reason, rows[i].needsRun = failed, "required, but not run here: "+row.Reason, true
		}
	}
	return rows
}

// printTable returns how many rows have each result.
func printTable(out io.Writer, rows []standing) map[result]int {
	counts, dueSeconds, old, oldSeconds := map[result]int{}, 0, 0, 0
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nUNIT\tRESULT\tLAST PASS\tTIME\tNOTE")
	for _, row := range rows {
		counts[row.Result]++
		if row.isOld {
			old, oldSeconds = old+1, oldSeconds+row.Seconds
		} else if row.needsRun && row.Result != notRun {
			dueSeconds += row.Seconds
		}
		note := row.Reason
		if row.Failed+row.Stopped > 0 {
			note += fmt.Sprintf(" (attempts: %d failed, %d stopped)", row.Failed, row.Stopped)
		}
		if row.Test != "" {
			row.Unit, note = "  one test", row.Test+": "+note
		}
		fmt.Fprintf(w, "%s\t%s\t%.8s\t%d:%02d\t%s\n", row.Unit, cmp.Or(row.Result, "to do"), row.Commit, row.Seconds/60, row.Seconds%60, strings.TrimSpace(note))
	}
	w.Flush()
	if old > 0 {
		fmt.Fprintf(out, "%d passes are of earlier code, and are not due. make test-full repeats them, in %d minutes.\n", old, oldSeconds/60)
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d not run here, %d to do; %d minutes are due\n", counts[passed], counts[failed], counts[notRun], counts[""], dueSeconds/60)
	return counts
}
