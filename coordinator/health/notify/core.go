// Package notify informs people about their VMs and hosts. It decides what is worth a message
// (core.go, alerts.go), writes the message (text.go), and queues it (notify.go). A message is sent
// by mail, to a webhook and through a command (send.go, webhook.go); the code calls these the ways.
package notify

import (
	"slices"
	"strings"
	"time"

	"colod/coordinator/api/verdict"
	"colod/coordinator/health/timeline"
)

// The timeline is the stored history of what has happened to the VMs (package timeline). "News" are
// its entries about a move or the end of an outage that no message has reported yet.

// Condition is how well a VM is served.
type Condition string

// The conditions.
const (
	Protected   Condition = "protected"
	Unprotected Condition = "unprotected" // served, without a second copy
	Damaged     Condition = "damaged"     // protected, by a copy whose disks are damaged
	NotServed   Condition = "not_served"  // clients get no answer
	ShutDown    Condition = "shut_down"   // on purpose
)

// harm ranks the conditions: 0 is harmless, 1 is a risk, and 2 is an outage.
func (c Condition) harm() int {
	switch c {
	case Unprotected, Damaged:
		return 1
	case NotServed:
		return 2
	}
	return 0
}

// VM is a VM as this host sees it at one moment.
type VM struct {
	Name      string
	Condition Condition
	Primary   string // the host that runs the VM, or ran it last
	Reason    string // why the VM is in its condition
	Held      bool   // the VM is in maintenance
	Ours      bool   // this host is the one that reports the VM's condition
	// Events are the VM's entries of the timeline that this host has written, oldest first.
	Events []timeline.Entry
}

// Told is what the last message of any host said about a VM. The hosts exchange it, so that each
// host can continue where another one stopped.
type Told struct {
	Condition Condition `json:"condition"`
	At        time.Time `json:"at"`
	// Often counts the earlier bad news that each came within a day of the previous message.
	Often int `json:"often,omitempty"`
}

// The kinds of events that are not conditions.
const (
	TakenOver = "taken_over"
	Crashed   = "crashed" // the VM, its QEMU or its host crashed; the VM has booted again there
)

// Event is one thing that a message reports about a VM.
type Event struct {
	// Event is taken_over, crashed, unprotected, damaged, not_served, protected or shut_down.
	Event     string    `json:"event"`
	VM        string    `json:"guest"`
	Host      string    `json:"node"`           // the host that runs the VM, or ran it last
	From      string    `json:"from,omitempty"` // the host that ran the VM before a takeover
	Condition Condition `json:"condition"`      // now
	Reason    string    `json:"reason"`
	Since     time.Time `json:"since"`
	Reminder  bool      `json:"reminder,omitempty"` // nothing has changed for a day
	Booted    bool      `json:"booted,omitempty"`   // the VM was down, and has booted in a new QEMU
	// Verdict is how the VM is when the message is written, as colod status shows it.
	Verdict *verdict.Verdict `json:"verdict,omitempty"`
}

// How long a message waits. Each repetition within a day doubles the waits, up to maxPause.
const (
	holdNotServed = 30 * time.Second
	holdMoved     = 10 * time.Second // so that all VMs of a host come in one message
	calm          = time.Minute      // a shorter improvement does not interrupt a bad condition
	maxPause      = time.Hour
	longOutage    = 5 * time.Minute // an outage that lasts so long waits for nothing more
	holdHeld      = 4 * time.Hour   // in maintenance, people know that the VM is unprotected
	remindAfter   = 24 * time.Hour
)

// Core decides which messages about VMs are due. It has no clock and no I/O. Takeovers and crashes
// come from the timeline, and the host that wrote an entry reports it. A condition is reported once
// it has lasted long enough.
type Core struct {
	// after is how long a VM may be unprotected before a message is sent. It also caps the other
	// waits.
	after time.Duration
	vms   map[string]*watched
	read  bookmarks
}

// bookmarks say which entries of the timeline need no message any more.
type bookmarks struct {
	Since  time.Time        `json:"since"`  // when messages were set up
	Orders map[string]int64 `json:"orders"` // by VM: the last entry that was in a message
}

// watched is what Core remembers of one VM.
type watched struct {
	told Told
	bad  [3]spell // by harm: since when the VM is at least that bad
	down spell    // the present outage, which any interruption ends
	// better is since when the VM is in a better condition than the last message said.
	better time.Time
	// isToldCertain is set if this Core has sent the last message, and has reported on the VM ever
	// since. Otherwise another host may have sent a later one, and died before anybody heard of it.
	// It also ends with a reported outage, because people see that the VM serves again.
	isToldCertain bool
}

// isUnsureOfOutage reports whether a VM is not served, and people may believe that it is. The last
// known message says that it is not, but that may have been about an earlier outage.
func (w *watched) isUnsureOfOutage(g *VM) bool {
	return !w.isToldCertain && g.Condition == NotServed && w.told.Condition == NotServed
}

// spell is a period in which something holds. Interruptions shorter than calm do not end it.
type spell struct{ since, interrupted time.Time }

func (s *spell) step(now time.Time, on bool, calm time.Duration) {
	switch {
	case on:
		s.interrupted = time.Time{}
		setIfZero(&s.since, now)
	case !s.since.IsZero():
		if setIfZero(&s.interrupted, now); now.Sub(s.interrupted) >= calm {
			*s = spell{}
		}
	}
}

// setIfZero sets t to now unless t is set already, so that t keeps the first of several moments.
func setIfZero(t *time.Time, now time.Time) {
	if t.IsZero() {
		*t = now
	}
}

// NewCore returns a Core that continues from the messages of an earlier one (told).
func NewCore(after time.Duration, told map[string]Told) *Core {
	c := &Core{after: after, vms: map[string]*watched{}, read: bookmarks{Orders: map[string]int64{}}}
	c.Heard(told)
	return c
}

// Told returns what the last message said about each VM.
func (c *Core) Told() map[string]Told {
	all := make(map[string]Told, len(c.vms))
	for name, w := range c.vms {
		all[name] = w.told
	}
	return all
}

// Heard merges what another host has reported to people. For each VM the latest message counts.
func (c *Core) Heard(told map[string]Told) {
	for name, t := range told {
		if w := c.vms[name]; w == nil {
			c.vms[name] = &watched{told: t}
		} else if t.At.After(w.told.At) {
			w.told = t
		}
	}
}

// Forget makes the next Heard replace this host's last message about a VM, however old the other
// host's message is.
func (c *Core) Forget(vm string) {
	if w := c.vms[vm]; w != nil {
		w.told.At = time.Time{}
	}
}

// Step takes the current state of the VMs, and returns the events that are due; usually none. The
// events of one Step belong in one message.
func (c *Core) Step(now time.Time, vms []VM) []Event {
	if !c.observe(now, vms) {
		return nil
	}
	var events []Event
	for i := range vms {
		if g := &vms[i]; c.due(now, g, c.vms[g.Name], holdMoved/2) {
			events = append(events, c.tell(now, g, c.vms[g.Name]))
		}
	}
	return events
}

// observe notes the current state of the VMs, and reports whether a Step at the same time would
// return events.
func (c *Core) observe(now time.Time, vms []VM) (due bool) {
	for i := range vms {
		g := &vms[i]
		w := c.vms[g.Name]
		if w == nil {
			w = &watched{told: Told{Condition: Protected}}
			c.vms[g.Name] = w
		}
		c.trackCondition(now, g, w)
		due = due || c.due(now, g, w, 0)
	}
	return due
}

// trackCondition notes since when a VM is in a bad condition, or in a better one than was reported.
func (c *Core) trackCondition(now time.Time, g *VM, w *watched) {
	harm := g.Condition.harm()
	for h := 1; h < len(w.bad); h++ {
		w.bad[h].step(now, harm >= h, min(calm, c.after))
	}
	w.down.step(now, g.Condition == NotServed, 0)
	if harm < w.told.Condition.harm() {
		setIfZero(&w.better, now)
	} else {
		w.better = time.Time{}
	}
	hasOutageEnded := w.told.Condition == NotServed && w.bad[NotServed.harm()].since.IsZero()
	w.isToldCertain = w.isToldCertain && g.Ours && !hasOutageEnded
}

// findNews returns the moves and ended outages of a VM that no message has reported yet. They are
// held back while the VM is not served. A move is left out if the VM has moved on since.
func (c *Core) findNews(now time.Time, g *VM) (news []timeline.Entry) {
	for i := range g.Events {
		e := &g.Events[i]
		isNew := e.Order > c.read.Orders[g.Name] && !e.Time.Before(c.read.Since) && now.Sub(e.Time) < remindAfter
		if isNew && g.Condition != NotServed && (e.EndsOutage() || e.Kind == timeline.Moved && e.Host == g.Primary) {
			news = append(news, *e)
		}
	}
	return news
}

// due reports whether a message about a VM is due, or will be within the time early.
func (c *Core) due(now time.Time, g *VM, w *watched, early time.Duration) bool {
	lasts := func(since time.Time, hold time.Duration) bool {
		hold = min(hold, c.after)
		return now.Sub(since).Abs() >= hold-min(early, hold/2)
	}
	harm, told, age := g.Condition.harm(), w.told.Condition.harm(), now.Sub(w.told.At)
	news := c.findNews(now, g)
	// A reboot is due at once, and other news after holdMoved. If bad news keeps coming (Often),
	// the last message must also be old enough.
	newsDue := news != nil && (news[0].Kind == timeline.Rebooted || lasts(news[0].Time, holdMoved)) &&
		(w.told.Often == 0 || age >= backOff(holdMoved, c.after, w.told.Often))
	switch {
	case newsDue:
		return true
	case !g.Ours:
		return false
	case harm < told:
		// The VM is better than the last message said. The improvement has to last.
		return now.Sub(w.better) >= backOff(calm, c.after, w.told.Often) && !w.better.IsZero()
	case w.isUnsureOfOutage(g):
		// A second message about one outage does less harm than an outage without a message.
		pause := backOff(holdNotServed, c.after, w.told.Often)
		if lasts(w.down.since, longOutage) {
			pause = min(pause, longOutage)
		}
		return lasts(w.bad[harm].since, holdNotServed) && age >= pause
	case harm == told:
		// The harm is as reported, so only a reminder can be due.
		return harm > 0 && age >= remindAfter
	case g.Condition == NotServed:
		// From here on, the VM is worse than the last message said.
		return lasts(w.bad[harm].since, holdNotServed)
	case g.Held && c.after < holdHeld:
		return now.Sub(w.bad[harm].since) >= holdHeld
	}
	return lasts(w.bad[harm].since, c.after)
}

// backOff returns the wait for something that has come back often times: the first wait, doubled
// for each time.
func backOff(first, after time.Duration, often int) time.Duration {
	return min(min(first, after)<<min(often, 20), maxPause)
}

// tell makes the event for a VM whose message is due, and remembers it as reported.
func (c *Core) tell(now time.Time, g *VM, w *watched) Event {
	harm, told := g.Condition.harm(), w.told.Condition.harm()
	if w.isUnsureOfOutage(g) {
		told = 0 // it is reported as a new outage
	}
	e := Event{Event: string(g.Condition), VM: g.Name, Host: g.Primary, Condition: g.Condition, Reason: g.Reason, Since: now}
	news := c.findNews(now, g)
	switch {
	case news != nil:
		e.describe(news)
		c.read.Orders[g.Name] = news[len(news)-1].Order
	case harm > 0:
		e.Since, e.Reminder = w.bad[harm].since, harm == told
	case !w.better.IsZero():
		e.Since = w.better
	}
	next := w.told
	// The clock of the host that reported last may be ahead, but At must grow.
	if next.Condition, next.At = g.Condition, now; !now.After(w.told.At) {
		next.At = w.told.At.Add(1)
	}
	if news != nil || harm > told {
		if next.Often++; now.Sub(w.told.At) >= remindAfter {
			next.Often = 0
		}
	}
	w.told, w.better, w.isToldCertain = next, time.Time{}, true
	return e
}

// describe fills e from entries of the timeline. The last boot among them decides e's kind, because
// clients notice a boot most. The reason has the sentences of all entries, newest first.
func (e *Event) describe(news []timeline.Entry) {
	main, sentences := news[len(news)-1], ""
	for _, n := range slices.Backward(news) {
		if sentences += n.Sentence(time.Local) + " "; n.IsBoot() && !main.IsBoot() {
			main = n
		}
	}
	e.Event, e.Reason, e.Since = Crashed, strings.TrimSpace(sentences), main.Time.Local()
	if e.Booted = main.IsBoot() && main.Kind != timeline.Rebooted; main.Kind == timeline.Moved || main.Kind == timeline.Recovered {
		e.Event, e.From = TakenOver, main.About
	}
}
