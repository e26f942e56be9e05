// Package notify tells people of their guests: it decides what is worth a message, writes it, and sends it by mail, to a web address, and
// through a command.
package notify

import (
	"slices"
	"strings"
	"time"

	"colod/internal/site/health/timeline"
	"colod/internal/site/health/verdict"
)

// Condition is how well a guest is served.
type Condition string

// The conditions.
const (
	Protected   Condition = "protected"
	Unprotected Condition = "unprotected" // served, without a second copy
	Damaged     Condition = "damaged"     // protected, by a copy whose disks are damaged
	NotServed   Condition = "not_served"  // clients get no answer
	ShutDown    Condition = "shut_down"   // on purpose
)

// harm orders the conditions.
func (c Condition) harm() int {
	switch c {
	case Unprotected, Damaged:
		return 1
	case NotServed:
		return 2
	}
	return 0
}

// Guest is what a node sees of a guest at a moment.
type Guest struct {
	Name      string
	Condition Condition
	Primary   string // the node that runs it, or did so last
	Reason    string // for its condition
	Held      bool   // it is in maintenance
	Ours      bool   // this node is the one that reports its condition
	// Events are its entries of the timeline that this node has written, oldest first.
	Events []timeline.Entry

	// Deprecated: takeovers and crashes come from Events.
	Promoted, Crash string
	Crashed         time.Time
}

// Told is what people were told of a guest last, by any node. Nodes exchange it, so that each can go on where another one ended.
type Told struct {
	Condition Condition `json:"condition"`
	Primary   string    `json:"primary"`
	At        time.Time `json:"at"`
	Often     int       `json:"often,omitempty"`  // bad news before it, each within a day of the news before
	Crashed   time.Time `json:"crashed,omitzero"` // for earlier releases
}

// The kinds of events beside the conditions.
const (
	TakenOver = "taken_over"
	Crashed   = "crashed" // the VM, its QEMU or its host; the VM has booted again there
)

// Event is one thing that people are to know.
type Event struct {
	Event     string    `json:"event"` // taken_over, crashed, unprotected, damaged, not_served, protected, shut_down
	Guest     string    `json:"guest"`
	Node      string    `json:"node"`           // that runs the guest, or did so last
	From      string    `json:"from,omitempty"` // the node that ran it before a takeover
	Condition Condition `json:"condition"`      // now
	Reason    string    `json:"reason"`
	Since     time.Time `json:"since"`
	Reminder  bool      `json:"reminder,omitempty"` // nothing has changed for a day
	Booted    bool      `json:"booted,omitempty"`   // it was down, and has booted from its disks in a new QEMU
	// Verdict is how the VM is when the message is written, as colod status shows it.
	Verdict *verdict.Verdict `json:"verdict,omitempty"`
}

// What a message waits for. Each repetition within a day doubles the pauses, up to maxPause.
const (
	holdNotServed = 30 * time.Second
	holdMoved     = 10 * time.Second // so that the guests of a host come in one message
	calm          = time.Minute      // a better condition that lasts shorter interrupts nothing
	maxPause      = time.Hour
	holdHeld      = 4 * time.Hour // in maintenance somebody knows that a guest is unprotected
	remindAfter   = 24 * time.Hour
)

// Core decides what people are told. It has no clock and no I/O. What has happened comes from the
// timeline, and each entry's author reports it. A condition is reported when it has lasted.
type Core struct {
	after  time.Duration // that a guest may be unprotected before people are told; the other times are never longer
	guests map[string]*watched
	read   bookmarks
}

// bookmarks say which entries of the timeline are no news.
type bookmarks struct {
	Since  time.Time        `json:"since"`  // messages were set up
	Orders map[string]int64 `json:"orders"` // of each guest's last entry in a message
}

type watched struct {
	told   Told
	bad    [3]spell // for each harm: the guest is at least as bad
	better time.Time
}

// spell is a time with interruptions that are shorter than calm.
type spell struct{ since, interrupted time.Time }

func (s *spell) step(now time.Time, on bool, calm time.Duration) {
	switch {
	case on:
		s.interrupted = time.Time{}
		begin(&s.since, now)
	case !s.since.IsZero():
		if begin(&s.interrupted, now); now.Sub(s.interrupted) >= calm {
			*s = spell{}
		}
	}
}

// begin notes the first of several moments.
func begin(t *time.Time, now time.Time) {
	if t.IsZero() {
		*t = now
	}
}

// NewCore begins with what people were told by an earlier one.
func NewCore(after time.Duration, told map[string]Told) *Core {
	c := &Core{after: after, guests: map[string]*watched{}, read: bookmarks{Orders: map[string]int64{}}}
	c.Heard(told)
	return c
}

// Told is what people were told of each guest.
func (c *Core) Told() map[string]Told {
	all := make(map[string]Told, len(c.guests))
	for name, w := range c.guests {
		all[name] = w.told
	}
	return all
}

// Heard takes what another node has told people: the latest counts.
func (c *Core) Heard(told map[string]Told) {
	for name, t := range told {
		if w := c.guests[name]; w == nil {
			c.guests[name] = &watched{told: t}
		} else if t.At.After(w.told.At) {
			w.told = t
		}
	}
}

// Forget lets what another node has told count, whenever that was.
func (c *Core) Forget(guest string) {
	if w := c.guests[guest]; w != nil {
		w.told.At = time.Time{}
	}
}

// Step takes what there is to see now, and returns what people are to be told: nothing most of the time. Events of one Step belong in
// one message.
func (c *Core) Step(now time.Time, guests []Guest) []Event {
	if !c.observe(now, guests) {
		return nil
	}
	var events []Event
	for i := range guests {
		if g := &guests[i]; c.due(now, g, c.guests[g.Name], holdMoved/2) {
			events = append(events, c.tell(now, g, c.guests[g.Name]))
		}
	}
	return events
}

// observe reports whether a Step at the same time would return events.
func (c *Core) observe(now time.Time, guests []Guest) (due bool) {
	for i := range guests {
		g := &guests[i]
		w := c.guests[g.Name]
		if w == nil {
			w = &watched{told: Told{Condition: Protected}}
			c.guests[g.Name] = w
		}
		c.see(now, g, w)
		due = due || c.due(now, g, w, 0)
	}
	return due
}

func (c *Core) see(now time.Time, g *Guest, w *watched) {
	harm := g.Condition.harm()
	for h := 1; h < len(w.bad); h++ {
		w.bad[h].step(now, harm >= h, min(calm, c.after))
	}
	if harm < w.told.Condition.harm() {
		begin(&w.better, now)
	} else {
		w.better = time.Time{}
	}
	w.told.Primary = g.Primary // an earlier release takes a difference for a takeover
}

// findNews returns a guest's moves and outages that no message has had. They wait while it is not
// served. A move is no news if the guest has moved on.
func (c *Core) findNews(now time.Time, g *Guest) (news []timeline.Entry) {
	for i := range g.Events {
		e := &g.Events[i]
		isNew := e.Order > c.read.Orders[g.Name] && !e.Time.Before(c.read.Since) && now.Sub(e.Time) < remindAfter
		if isNew && g.Condition != NotServed && (e.EndsOutage() || e.Kind == timeline.Moved && e.Host == g.Primary) {
			news = append(news, *e)
		}
	}
	return news
}

// due reports whether people are to be told of a guest, or would be a little later.
func (c *Core) due(now time.Time, g *Guest, w *watched, early time.Duration) bool {
	lasts := func(since time.Time, hold time.Duration) bool {
		hold = min(hold, c.after)
		return now.Sub(since).Abs() >= hold-min(early, hold/2)
	}
	harm, told, age := g.Condition.harm(), w.told.Condition.harm(), now.Sub(w.told.At)
	news := c.findNews(now, g)
	switch {
	case news != nil && (news[0].Kind == timeline.Rebooted || lasts(news[0].Time, holdMoved)) &&
		(w.told.Often == 0 || age >= backOff(holdMoved, c.after, w.told.Often)):
		return true
	case !g.Ours:
		return false
	case harm < told:
		return now.Sub(w.better) >= backOff(calm, c.after, w.told.Often) && !w.better.IsZero()
	case harm == told:
		return harm > 0 && age >= remindAfter
	case g.Condition == NotServed:
		return lasts(w.bad[harm].since, holdNotServed)
	case g.Held && c.after < holdHeld:
		return now.Sub(w.bad[harm].since) >= holdHeld
	}
	return lasts(w.bad[harm].since, c.after)
}

// backOff is how long something has to last that has come back so often.
func backOff(first, after time.Duration, often int) time.Duration {
	return min(min(first, after)<<min(often, 20), maxPause)
}

func (c *Core) tell(now time.Time, g *Guest, w *watched) Event {
	harm, told := g.Condition.harm(), w.told.Condition.harm()
	e := Event{Event: string(g.Condition), Guest: g.Name, Node: g.Primary, Condition: g.Condition, Reason: g.Reason, Since: now}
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
	if next.Condition, next.At = g.Condition, now; !now.After(w.told.At) { // the clock of the node that told last is ahead
		next.At = w.told.At.Add(1)
	}
	if news != nil || harm > told {
		if next.Often++; now.Sub(w.told.At) >= remindAfter {
			next.Often = 0
		}
	}
	w.told, w.better = next, time.Time{}
	return e
}

// describe makes e stand for entries of the timeline. Its kind is that of the last boot, because
// clients notice that most. Its reason has their sentences, newest first.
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
