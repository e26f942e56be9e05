package notify

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/health/alerts"
	"colod/internal/util/termsafe"
)

// This file decides when the findings of package alerts become messages, and writes those messages.
// Alerts are the faults for which Prometheus has rules too, such as a witness that is not ready.
// What happens to the VMs themselves is handled in core.go.
//
// A finding is a condition of the table of alerts that holds now. A Quiet finding gets no message,
// because another message reports the same fault. A Once finding gets neither a reminder nor a
// resolution. The field "after" is notify.after: how long a VM may be unprotected before a message
// is sent.
//
// These names are from core.go:
//   - calm is one minute. Wherever this file uses it, a shorter "after" takes its place.
//   - A spell is a period in which a finding holds. A gap shorter than calm does not end it.
//   - backOff is how long a finding must stay away before it counts as resolved. It begins at calm,
//     and doubles with each return of the finding (Often), up to an hour.
//   - remindAfter is one day.

// Alert is a condition of the table of alerts that has begun, still lasts, or is over.
type Alert struct {
	Name     string    `json:"alert"` // as in Prometheus, such as ColodArbiterNotReady
	Severity string    `json:"severity"`
	VM       string    `json:"guest,omitempty"` // the VM; absent if the alert concerns the host
	Title    string    `json:"title"`
	Reason   string    `json:"reason,omitempty"`
	Advice   string    `json:"advice,omitempty"`
	Since    time.Time `json:"since"`
	Reminder bool      `json:"reminder,omitempty"`
	Resolved bool      `json:"resolved,omitempty"`
}

// settle is how long checks may take to find a fault again after colod has started.
const settle = time.Minute

// alertTracker decides which findings are sent. Like Core it has no clock and no I/O. Unlike with
// Core, each host reports its own findings.
type alertTracker struct {
	after   time.Duration
	started time.Time
	tracked map[string]*trackedAlert // by the finding's key
}

// trackedAlert is the state of one finding. Its exported fields are stored.
type trackedAlert struct {
	Open *Alert    `json:"open,omitempty"` // sent, and not resolved since
	Once bool      `json:"once,omitempty"`
	Sent time.Time `json:"sent"`
	// earlier beginnings, each within a day of the previous message
	Often int `json:"often,omitempty"`

	present spell
	absent  time.Time
}

// hold returns how long a finding must last before it is sent. c.For is how long Prometheus waits
// for the same condition. A critical finding waits for no longer than "after". Other findings for
// which Prometheus waits, but for less than five minutes, wait as long as an unprotected VM does.
// So a reboot of the witness sends nothing.
func (t *alertTracker) hold(c *alerts.Condition) time.Duration {
	switch {
	case c.Severity == alerts.Critical:
		return min(c.For, t.after)
	case c.For == 0 || c.For >= 5*time.Minute:
		return c.For
	}
	return t.after
}

// step takes the current findings, and returns the alerts that are to be sent in one message.
func (t *alertTracker) step(now time.Time, findings []alerts.Finding) (due []Alert) {
	setIfZero(&t.started, now)
	present := map[string]bool{}
	for i := range findings {
		f := &findings[i]
		a := t.tracked[f.Key]
		if a == nil {
			a = &trackedAlert{}
			t.tracked[f.Key] = a
		}
		present[f.Key], a.absent = true, time.Time{}
		a.present.step(now, !f.Quiet, min(calm, t.after))
		next := Alert{Name: f.Name, Severity: f.Severity, VM: f.VM, Title: f.Title, Reason: f.Reason, Advice: f.Advice, Since: a.present.since}
		switch recent := now.Sub(a.Sent) < remindAfter; {
		case f.Quiet:
			continue
		case a.Open == nil && now.Sub(a.present.since) >= t.hold(f.Condition):
			// The finding has lasted long enough for its first message.
			if a.Often++; !recent {
				a.Often = 0
			}
		case a.Open != nil && !recent && !f.Once:
			// The finding still holds a day after its last message, so a reminder is due.
			next.Since, next.Reminder = a.Open.Since, true
		default:
			continue
		}
		a.Open, a.Once, a.Sent = &next, f.Once, now
		due = append(due, next)
	}
	for _, key := range slices.Sorted(maps.Keys(t.tracked)) {
		if !present[key] {
			due = append(due, t.resolve(now, key)...)
		}
	}
	return due
}

// resolve handles a tracked alert that is not among the current findings, and returns its
// resolution when that is due. An alert that keeps coming back must stay away longer each time,
// which limits the number of its messages.
func (t *alertTracker) resolve(now time.Time, key string) []Alert {
	a := t.tracked[key]
	a.present.step(now, false, min(calm, t.after))
	setIfZero(&a.absent, now)
	if a.Open == nil {
		if a.present.since.IsZero() && now.Sub(a.Sent) >= remindAfter {
			delete(t.tracked, key)
		}
		return nil
	}
	// An earlier colod has sent a restored alert. This colod may not have found its fault again
	// yet.
	restored := a.Sent.Before(t.started)
	if now.Sub(a.absent) < backOff(calm, t.after, a.Often) || restored && now.Sub(t.started) < settle {
		return nil
	}
	over := Alert{Name: a.Open.Name, Severity: a.Open.Severity, VM: a.Open.VM, Title: a.Open.Title, Since: a.absent, Resolved: true}
	a.Open, a.Sent = nil, now
	if a.Once {
		return nil
	}
	return []Alert{over}
}

// stored returns the alerts that must survive a restart of colod: those that were sent.
func (t *alertTracker) stored() map[string]trackedAlert {
	all := map[string]trackedAlert{}
	for key, a := range t.tracked {
		if !a.Sent.IsZero() {
			all[key] = *a
		}
	}
	return all
}

func newAlertTracker(after time.Duration, stored map[string]trackedAlert) *alertTracker {
	t := &alertTracker{after: after, tracked: map[string]*trackedAlert{}}
	for key, a := range stored {
		t.tracked[key] = &a
	}
	return t
}

// writeAlerts makes one message of the due alerts. Its list of events is empty, because programs
// that read the list expect a VM and a known kind in each event.
func writeAlerts(host string, now time.Time, due []Alert) Message {
	m := Message{ID: fmt.Sprintf("%s-%d-alerts", host, now.UnixNano()), Time: now.UTC().Truncate(time.Second), Host: host, Events: []Event{}, Alerts: due}
	var b strings.Builder
	var titles []string
	for i := range due {
		a := &due[i]
		a.Title, a.Reason = termsafe.Line(a.Title), termsafe.Foreign(a.Reason)
		title := a.Title
		switch {
		case a.Resolved:
			title = "resolved: " + title
		case a.Reminder:
			title = "reminder: " + title
		}
		titles = append(titles, title)
		fmt.Fprintf(&b, "%s\n\nSince: %s\n", title, a.Since.Format("2006-01-02 15:04:05 MST"))
		if a.Reason != "" {
			fmt.Fprintf(&b, "Reason: %s\n", a.Reason)
		}
		if !a.Resolved {
			fmt.Fprintf(&b, "What to do: %s\nHelp: %s\n", a.Advice, page)
		}
		b.WriteString("\n")
	}
	m.Subject = termsafe.Cut("colod: "+strings.Join(titles, "; "), 200)
	m.Text = b.String() + "Sent by colod on " + host + ".\n"
	return m
}
