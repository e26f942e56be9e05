package report

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// This file adds up the tolerances that were proposed for single reports (Remedy in remedy.go), and
// says what each would have saved. A rule is a proposed tolerance, and its entry is its YAML text
// for the configuration. A suggestion's command is the `colod set` that adds its rules.

func itoa(n uint16) string { return strconv.Itoa(int(n)) }

// Suggestion is a tolerance that would have hidden some of the reported divergences.
type Suggestion struct {
	// Rule is the entry for the list tolerances of the configuration, as YAML.
	Rule string `json:"rule"`
	Name string `json:"name"`
	// Saves is what the divergences cost whose whole response would have agreed. Each counts for
	// one suggestion.
	Saves Cost `json:"saves"`
	// Unchecked counts further ones that it may save, because only a part of their response is
	// known.
	Unchecked int      `json:"unchecked,omitempty"`
	Reports   []uint64 `json:"reports"` // their numbers, at most ten
	// Sure is false if the cause of one of them is a guess.
	Sure bool `json:"sure"`
	// Warning says what is risked, "" when nothing is known to be.
	Warning string `json:"warning,omitempty"`
	// With are the other tolerances that some of these responses need as well. Command adds them
	// too.
	With    []Rule `json:"with,omitempty"`
	Command string `json:"command"`
	InForce bool   `json:"in_force,omitempty"` // the VM has all of these tolerances by now

	cause  causeKey       // below which people read it
	places map[string]int // its reports, by request or else by service
	// needs splits Saves by the rules that the responses need, which are joined by line ends.
	needs map[string]*Cost
	// alone is what Command saves by itself. That includes responses of other suggestions.
	alone      Cost
	inService  int  // all divergences of its service
	overstated bool // alone is only an upper limit; see drifts
}

// suggester collects the suggestions, by their rules.
type suggester map[string]*Suggestion

// add counts a report for the rule with the longest warning, so that a harmless one never needs a
// risky one.
func (all suggester) add(r *Report, m *Remedy) {
	if len(m.Rules) == 0 {
		return
	}
	lead := slices.MaxFunc(m.Rules, func(a, b Rule) int { return len(a.Warning) - len(b.Warning) })
	for i, rule := range m.Rules {
		if all[rule.Entry] == nil {
			all[rule.Entry] = &Suggestion{Rule: "- " + rule.Entry, Name: rule.Name, Warning: rule.Warning, Sure: true, Reports: []uint64{}, cause: r.causeKey(),
				needs: map[string]*Cost{}, places: map[string]int{}}
		} else if i == 0 {
			all[rule.Entry].cause = r.causeKey()
		}
		all[rule.Entry].places[cmp.Or(r.showRequest(), r.Flow.where())]++
	}
	g := all[lead.Entry]
	needed := joinEntries(m.Rules)
	for _, rule := range m.Rules {
		if rule.Name != lead.Name && len(g.With) < maxListed && !slices.ContainsFunc(g.With, func(o Rule) bool { return o.Name == rule.Name }) {
			g.With = append(g.With, rule)
		}
	}
	if m.Whole {
		g.needs[needed] = cmp.Or(g.needs[needed], new(Cost))
		g.needs[needed].add(r)
		g.Saves.add(r)
	} else {
		g.Unchecked++
	}
	g.Sure = g.Sure && r.Cause.Sure
	if len(g.Reports) < 10 {
		g.Reports = append(g.Reports, r.Number)
	}
}

// joinEntries makes one key of rules, with a line for each.
func joinEntries(rules []Rule) string {
	var entries []string
	for _, rule := range rules {
		entries = append(entries, rule.Entry)
	}
	return strings.Join(entries, "\n")
}

func hasEntries(entries []string, wanted iter.Seq[string]) bool {
	for entry := range wanted {
		if !slices.Contains(entries, entry) {
			return false
		}
	}
	return true
}

// sumSaved returns the cost of the responses that need no other rules than these.
func (all suggester) sumSaved(entries []string) (sum Cost) {
	for _, entry := range entries {
		for _, needed := range slices.Sorted(maps.Keys(all[entry].needs)) {
			if c := all[entry].needs[needed]; hasEntries(entries, strings.SplitSeq(needed, "\n")) {
				sum.Count, sum.StopMS, sum.CostMS, sum.WaitMS = sum.Count+c.Count, sum.StopMS+c.StopMS, sum.CostMS+c.CostMS, sum.WaitMS+c.WaitMS
				sum.servingMS += c.servingMS
			}
		}
	}
	return sum
}

// list returns the suggestions, the most useful first.
func (all suggester) list(vm string, hours float64, promised promises) []Suggestion {
	out := []Suggestion{}
	for entry, g := range all {
		entries := []string{entry}
		for _, rule := range g.With {
			entries = append(entries, rule.Entry)
		}
		g.alone = all.sumSaved(entries)
		g.overstated = promised.overstates(entries, g.alone.Count)
		g.alone.rate(hours)
		g.Saves.rate(hours)
		if len(entries) > 1 {
			entry = "[" + strings.Join(entries, ", ") + "]"
		}
		g.Command = "colod set " + quoteWord(cmp.Or(vm, "VM")) + " " + quoteWord("tolerances+="+entry)
		out = append(out, *g)
	}
	slices.SortFunc(out, func(a, b Suggestion) int {
		return cmp.Or(cmp.Compare(b.Saves.lostMS(), a.Saves.lostMS()), b.Saves.Count-a.Saves.Count, b.Unchecked-a.Unchecked, cmp.Compare(a.Rule, b.Rule))
	})
	return out
}

// quoteWord makes one word of s for a shell, in the quotes that read best.
func quoteWord(s string) string {
	switch {
	case simpleName(s):
		return s
	case strings.Contains(s, "'") && !strings.ContainsAny(s, "\"$`!\\"):
		return `"` + s + `"`
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// MarkInForce takes the names of the tolerances that the VM has now.
func (s *Summary) MarkInForce(names []string) {
	for i := range s.Suggestions {
		g := &s.Suggestions[i]
		g.InForce = slices.Contains(names, g.Name) && !slices.ContainsFunc(g.With, func(r Rule) bool { return !slices.Contains(names, r.Name) })
	}
}

// DescribeSaving says what the suggestion would have saved, without the times that a capture lacks.
func (g *Suggestion) DescribeSaving() string {
	text := fmt.Sprintf("would have saved %d of %d differences in %s", g.Saves.Count, g.inService, Clean(g.cause.service, 60))
	if g.Unchecked > 0 {
		text += fmt.Sprintf(", and may help with %d whose response is known only in part", g.Unchecked)
	}
	return text
}

// describeSaving says what the suggestion is known to bring, which is c, and what it only may
// bring.
func (g *Suggestion) describeSaving(c *Cost) string {
	var parts []string
	if c.Count > 0 {
		perHour := ""
		if c.hasRate() {
			perHour = fmt.Sprintf(" (together %s per hour)", length(c.PerHour.StopMS+c.PerHour.WaitMS))
		}
		parts = append(parts, fmt.Sprintf("would have saved %s%d of %d divergences in %s, %s of pauses and %s of waiting%s",
			describeLimit(g.overstated), c.Count, g.inService, Clean(g.cause.service, 60), length(c.StopMS), length(c.WaitMS), perHour))
	}
	if g.Unchecked > 0 {
		parts = append(parts, fmt.Sprintf("may help with %d for which nothing is promised, because only a part of their response is known", g.Unchecked))
	}
	return cmp.Or(strings.Join(parts, ", and "), "saves nothing alone, but another tolerance needs it")
}

// describeSubject says what the command hides and where, such as "the field time in GET /api.php".
func (g *Suggestion) describeSubject() string {
	targets := []string{describeTarget(g.Rule)}
	for _, rule := range g.With {
		targets = append(targets, describeTarget(rule.Entry))
	}
	subject := strings.Join(slices.Compact(targets), " and ") + " in " + Clean(listCommonest(g.places)[0], 80)
	if len(g.places) > 1 {
		subject += " and other requests"
	}
	return subject
}

// describeRisk is of all rules that the command adds.
func (g *Suggestion) describeRisk() string {
	risks := []string{cmp.Or(g.Warning, "none is known: clients get the primary's value")}
	for _, rule := range g.With {
		if rule.Warning != "" && rule.Warning != g.Warning {
			risks = append(risks, rule.Name+": "+rule.Warning)
		}
	}
	return strings.Join(risks, "; ")
}

// countSaved returns how many divergences all commands hide together.
func (s *Summary) countSaved() (together int) {
	for _, g := range s.Suggestions {
		together += g.Saves.Count
	}
	return together
}

// explainSavings says how the commands' figures relate to those of the causes, or "" without a
// command.
func (s *Summary) explainSavings() string {
	if len(s.Suggestions) == 0 {
		return ""
	}
	return "A tolerance lets a difference pass. A response is listed under its first difference, but counts for each command that hides all of them. " +
		fmt.Sprintf("All commands together would have saved %s%d of the divergences. ", describeLimit(s.overstated), s.countSaved()) + s.explainLimits() +
		"The commands work at once, and colod set " + quoteWord(cmp.Or(s.VM, "VM")) + " tolerances= removes all tolerances."
}

// step is one thing that an administrator can do. Without a command it is work in the VM.
type step struct{ text, command, risk string }

// listSteps returns what can be done about a cause.
func (s *Summary) listSteps(c *CauseCost) (steps []step) {
	for i := range s.Suggestions {
		switch g := &s.Suggestions[i]; {
		case g.cause != c.key || len(steps) == maxRules:
		case len(g.Reports) == 0:
			steps = append(steps, step{text: "These responses differ elsewhere too, so the commands for the other causes include the tolerance " + g.Name + "."})
		case g.InForce:
			steps = append(steps, step{text: "The VM has the tolerance " + g.Name + " by now."})
		default:
			steps = append(steps, step{"This command " + g.describeSaving(&g.alone) + ".", g.Command, g.describeRisk()})
		}
	}
	if c.Hindered > 0 {
		steps = append(steps, step{text: fmt.Sprintf("colod has no proposal for %d of them, because these responses also differ in: %s. Remove that difference first.", c.Hindered, c.Obstacle)})
	}
	if c.Hindered == c.Cost.Count {
		return steps
	}
	return append([]step{{text: c.Cause.Advice}}, steps...)
}
