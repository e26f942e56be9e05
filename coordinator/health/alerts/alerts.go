// Package alerts is the one table of the conditions that people must learn of. Prometheus' rules,
// colod's own messages and the issues of a verdict are all made from this table, so they cover the
// same conditions.
//
// To add a condition, add its row in table.go and a case in TestFind. Then
// go test ./coordinator/health/alerts -update writes the rules and the reference.
package alerts

import (
	"cmp"
	"regexp"
	"slices"
	"time"

	"colod/coordinator/health/metrics"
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
	For      time.Duration // how long the condition must last
	Expr     string        // PromQL
	Comment  string        // explains Expr in the file of rules

	// Summary and Description are templates of Prometheus. Messages fill in $labels and $value too.
	Summary, Description string

	// Find evaluates the condition on one host, which knows its own state and what the other hosts
	// report. Find is nil if the message that SentAs names covers the condition.
	Find   func(*view) []match
	SentAs string // an event of package notify, or another condition
	Title  string // replaces Summary in messages
	Advice string // replaces Description in messages
	Once   bool   // one message only: no reminder, and none when it is over
}

// ListConditions returns the table.
func ListConditions() []Condition { return slices.Clone(table) }

// match is one subject for which a condition holds.
type match struct {
	labels labels
	value  string // for $value
	reason string // what the host knows beyond the alert's text
	quiet  bool   // see Finding
}

type labels map[string]string

// Finding is a condition that holds now, in words for people.
type Finding struct {
	*Condition
	Key                   string // stays the same while the condition lasts
	VM                    string // the VM's name; "" if the finding concerns the host
	Title, Reason, Advice string
	// Quiet means that another message reports the same fault. The finding is not over, though.
	Quiet bool
}

// Evaluator finds the conditions that hold on a host. It has no clock and no I/O. The zero value is
// ready to use.
type Evaluator struct {
	counters counters
	since    map[string]time.Time // when each trend that last held began, by key
}

// view is what a row's Find sees.
type view struct {
	*metrics.Snapshot
	*counters
}

// Evaluate returns the conditions that hold in s. It must get the snapshots of one run of colod in
// their order.
func (e *Evaluator) Evaluate(now time.Time, s *metrics.Snapshot) []Finding {
	e.counters.advance(now)
	return find(&view{s, &e.counters}, func(*Condition) bool { return true })
}

// isTrend reports whether a condition needs the host's past, because it reads counters or must last
// for minutes.
func (c *Condition) isTrend() bool { return c.Once || c.For >= 5*time.Minute }

// FindTrends is Evaluate for the conditions that need the past. It returns those that have lasted
// as long as their alerts wait.
func (e *Evaluator) FindTrends(now time.Time, s *metrics.Snapshot) (lasted []Finding) {
	e.counters.advance(now)
	since := map[string]time.Time{}
	for _, f := range find(&view{s, &e.counters}, (*Condition).isTrend) {
		if since[f.Key] = cmp.Or(e.since[f.Key], now); now.Sub(since[f.Key]) >= f.For {
			lasted = append(lasted, f)
		}
	}
	e.since = since
	return lasted
}

// FindPresent returns the conditions that are not trends, which one snapshot decides. Of each VM in
// the snapshot it reads only the status.
func FindPresent(now time.Time, s *metrics.Snapshot) []Finding {
	return find(&view{s, &counters{now: now}}, func(c *Condition) bool { return !c.isTrend() })
}

func find(v *view, wanted func(*Condition) bool) (all []Finding) {
	s := v.Snapshot
	for i := range table {
		c := &table[i]
		if c.Find == nil || !wanted(c) {
			continue
		}
		for _, m := range c.Find(v) {
			all = append(all, Finding{
				Condition: c, Key: m.key(c), VM: m.labels["pair"], Quiet: m.quiet,
				Title: m.fill(cmp.Or(c.Title, c.Summary), s.Host), Reason: m.reason, Advice: m.fill(cmp.Or(c.Advice, c.Description), s.Host),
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

func (m *match) fill(template, host string) string {
	return placeholder.ReplaceAllStringFunc(template, func(p string) string {
		switch label := placeholder.FindStringSubmatch(p)[1]; label {
		case "":
			return m.value
		case "instance":
			return host
		default:
			return m.labels[label]
		}
	})
}
