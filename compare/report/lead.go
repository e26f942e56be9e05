package report

import (
	"fmt"
	"io"
	"slices"
)

// This file writes the opening of a summary of divergences (summary.go): what protection costs, and
// the one step that would help the VM most. A step is either a suggested tolerance or advice for a
// cause (suggest.go). Steps are ranked by the time that clients have lost (weigh in serving.go).

// findBestStep returns the one thing that would help most while the VM serves, and a report that
// shows its cause. That is nil if nothing would help.
func (s *Summary) findBestStep() (best step, example *Report) {
	best, most := step{text: "nothing more, as far as the reports show."}, -1.0
	for i := range s.Suggestions {
		if g := &s.Suggestions[i]; !g.InForce && g.alone.Count > 0 && s.weigh(&g.alone) > most {
			most, example = s.weigh(&g.alone), s.findExample(g.cause)
			best = step{fmt.Sprintf("to tolerate %s. That would have saved %s%d of the %d divergences.", g.describeSubject(), describeLimit(g.overstated), g.alone.Count, s.Total.Count), g.Command, g.describeRisk()}
		}
	}
	for i := range s.Causes {
		if c := &s.Causes[i]; c.rest.Count > 0 && s.weigh(&c.rest) > most {
			most, best, example = s.weigh(&c.rest), s.listSteps(c)[0], c.example
			best.text = fmt.Sprintf("to remove the cause %q in %s, with %d of the %d divergences. %s", c.Cause.words(80), c.describePlace(1), c.rest.Count, s.Total.Count, best.text)
		}
	}
	return best, example
}

// findExample returns the example of a cause, or nil.
func (s *Summary) findExample(key causeKey) *Report {
	if i := slices.IndexFunc(s.Causes, func(c CauseCost) bool { return c.key == key }); i >= 0 {
		return s.Causes[i].example
	}
	return nil
}

// leadLines is how many lines that differ stand below the first step.
const leadLines = 2

// WriteVerdict writes what a report begins with.
func WriteVerdict(w io.Writer, s *Summary) {
	if s.Verdict != "" {
		fmt.Fprintln(w, Clean(s.Verdict, maxText))
	}
	if s.Reports > 0 {
		best, example := s.findBestStep()
		best.write(w, "What would help most: ")
		writeExcerpt(w, example, leadLines)
	}
	if s.Verdict != "" || s.Reports > 0 {
		fmt.Fprintln(w)
	}
}
