// Package alerts is the one table of the conditions that people must learn of. Prometheus' rules
// and colod's own messages are both made from it, so neither knows less than the other.
//
// To add a condition, add its row in table.go and a case in TestFind. Then
// go test ./coordinator/internal/alerts -update writes the rules.
package alerts

import (
	"cmp"
	"regexp"
	"time"

	"colod/coordinator/metrics"
)

// Severities, as the label of an alert has them.
const (
	Critical = "critical" // clients are without service, or soon may be
	Warning  = "warning"  // protection or comfort suffers
	Info     = "info"     // it may be harmless, which colod cannot see
)

// Condition is a row of the table.
type Condition struct {
	Name     string
	Severity string
	For      time.Duration // how long it must last
	Expr     string        // PromQL
	Comment  string        // explains Expr in the file of rules

	// Summary and Description are templates of Prometheus. Messages fill in $labels and $value too.
	Summary, Description string

	// Find evaluates the condition on one node, which knows itself and what its peers report. It
	// is nil if the message that SentAs names covers the condition.
	Find   func(*view) []match
	SentAs string // an event of package notify, or another condition
	Title  string // replaces Summary in messages
	Advice string // replaces Description in messages
	Once   bool   // one message only: no reminder, and none when it is over
}

// match is one subject for which a condition holds.
type match struct {
	labels labels
	value  string // for $value
	reason string // what the node knows beyond the alert
	quiet  bool   // see Finding
}

type labels map[string]string

// Finding is a condition that holds now, in words for people.
type Finding struct {
	*Condition
	Key                   string // the same for as long as it lasts
	Guest                 string // "" if it concerns the node
	Title, Reason, Advice string
	// Quiet means that another message reports the same fault. The finding is not over, though.
	Quiet bool
}

// Evaluator finds the conditions that hold on a node. It has no clock and no I/O. The zero value
// is ready to use.
type Evaluator struct{ counters counters }

// view is what a row's Find sees.
type view struct {
	*metrics.Snapshot
	*counters
}

// Evaluate takes the snapshots of one run of colod in their order.
func (e *Evaluator) Evaluate(now time.Time, s *metrics.Snapshot) []Finding {
	e.counters.advance(now)
	v := &view{s, &e.counters}
	var all []Finding
	for i := range table {
		c := &table[i]
		if c.Find == nil {
			continue
		}
		for _, m := range c.Find(v) {
			all = append(all, Finding{
				Condition: c, Key: m.key(c), Guest: m.labels["pair"], Quiet: m.quiet,
				Title: m.fill(cmp.Or(c.Title, c.Summary), s.Node), Reason: m.reason, Advice: m.fill(cmp.Or(c.Advice, c.Description), s.Node),
			})
		}
	}
	return all
}

// key names the condition and its subject, and nothing that changes while the fault lasts.
func (m *match) key(c *Condition) string {
	key := c.Name
	for _, name := range []string{"pair", "peer", "path", "member", "part", "rule"} {
		if value, ok := m.labels[name]; ok {
			key += " " + value
		}
	}
	return key
}

var placeholder = regexp.MustCompile(`\{\{ (?:\$labels\.(\w+)|\$value[^}]*?) \}\}`)

func (m *match) fill(template, node string) string {
	return placeholder.ReplaceAllStringFunc(template, func(p string) string {
		switch label := placeholder.FindStringSubmatch(p)[1]; label {
		case "":
			return m.value
		case "instance":
			return node
		default:
			return m.labels[label]
		}
	})
}
