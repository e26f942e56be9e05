package notify

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"colod/coordinator/health/timeline"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// happen adds an entry that the VM's primary has written.
func happen(g *VM, now time.Time, kind timeline.Kind, cause timeline.Cause) {
	e := timeline.Describe(timeline.Fact{Kind: kind, VM: g.Name, Host: g.Primary, Cause: cause})
	e.Host, e.Time, e.Order = g.Primary, now, now.UnixMicro()
	g.Events = append(g.Events, e)
}

// become changes a VM, and adds the move that this takes.
func become(g *VM, now time.Time, primary string, c Condition) {
	moves := g.Primary != primary && g.Condition != ShutDown
	if g.Primary, g.Condition = primary, c; moves {
		happen(g, now, timeline.Moved, timeline.HostLost)
	}
}

// story plays what a host sees of VM g, such as "a+ 600s, b- 30s": the primary, then + protected, -
// unprotected, ! not served or . shut down, c if it crashes and is rebooted, and r if its QEMU is
// restarted. It returns what people are told, with the seconds at which they are.
func story(t *testing.T, c *Core, now *time.Time, text string) string {
	t.Helper()
	var told []string
	g := VM{Name: "g", Primary: text[:1], Ours: true}
	for part := range strings.SplitSeq(text, ", ") {
		var what string
		var seconds int
		if _, err := fmt.Sscanf(part, "%s %ds", &what, &seconds); err != nil {
			t.Fatal(part, err)
		}
		become(&g, now.Add(time.Second), what[:1], map[byte]Condition{'+': Protected, '-': Unprotected, '!': NotServed, '.': ShutDown}[what[1]])
		g.Held = strings.HasSuffix(what, "m")
		switch what[2:] {
		case "c":
			happen(&g, now.Add(time.Second), timeline.Rebooted, timeline.Crashed)
		case "r":
			happen(&g, now.Add(time.Second), timeline.Restarted, timeline.QEMUEnded)
		}
		for range seconds {
			*now = now.Add(time.Second)
			for _, e := range c.Step(*now, []VM{g}) {
				text := fmt.Sprintf("%d %s %s", int(now.Sub(start).Seconds()), e.Event, e.Host)
				if e.Reminder {
					text += " still"
				}
				if e.Booted {
					text += " booted"
				}
				told = append(told, text)
			}
		}
	}
	return strings.Join(told, ", ")
}

func TestStories(t *testing.T) {
	for name, c := range map[string]struct{ story, told string }{
		"nothing happens":            {"a+ 90000s", ""},
		"a short loss of protection": {"a+ 60s, a- 200s, a+ 600s", ""},
		"the secondary's host dies":  {"a+ 60s, a- 2000s, a+ 600s", "361 unprotected a, 2121 protected a"},
		"the primary's host dies":    {"a+ 60s, b- 2000s, b+ 600s", "71 taken_over b, 2121 protected b"},
		"back at once":               {"a+ 60s, b- 5s, a+ 600s", "76 taken_over a"},
		"a short outage":             {"a+ 60s, a! 12s, a-r 5s, a+ 600s", "83 crashed a booted"},
		"a long outage":              {"a+ 60s, a! 100s, a-r 20s, a+ 600s", "91 not_served a, 171 crashed a booted, 301 protected a"},
		"an outage, then a move":     {"a+ 60s, a+r 2s, b+ 600s", "71 crashed b booted"},
		"an outage, then a shutdown": {"a+ 60s, a+r 2s, a. 600s", "71 crashed a booted"},
		"nobody serves it":           {"a+ 60s, a! 100s, a- 900s, a+ 600s", "91 not_served a, 221 unprotected a, 1121 protected a"},
		"unprotected, then an outage of a moment, then a long one": {"a+ 60s, a- 900s, a! 20s, a- 100s, a! 60s", "361 unprotected a, 1111 not_served a"},
		"shut down on purpose, started elsewhere":                  {"a+ 60s, a. 900s, b- 200s, b+ 900s", ""},
		"unprotected, then shut down":                              {"a- 900s, a. 900s", "301 unprotected a, 961 shut_down a"},
		"for days":                                                 {"a- 200000s", "301 unprotected a, 86701 unprotected a still, 173101 unprotected a still"},
		"in maintenance":                                           {"a-m 14000s, a+ 600s", ""},
		"a crash":                                                  {"a+ 60s, a+c 9000s", "61 crashed a"},
		"a crash of a lone guest":                                  {"a- 400s, a-c 100s, a+ 600s", "301 unprotected a, 401 crashed a, 621 protected a"},
		"crashes, then an outage":                                  {"a+ 60s, a! 60s, a+ 300s, a+c 300s", "91 not_served a, 181 protected a, 421 crashed a"},
		"a crash each minute":                                      {strings.Repeat("a+c 60s, ", 60) + "a+ 600s", "1 crashed a, 61 crashed a, 121 crashed a, 181 crashed a, 261 crashed a, 421 crashed a, 741 crashed a, 1381 crashed a, 2661 crashed a"},
		"in a forgotten maintenance":                               {"a-m 15000s", "14401 unprotected a"},
		// It is told while it is so, and the end of the flapping once it has lasted.
		"flapping": {strings.Repeat("a- 20s, a+ 20s, ", 100) + "a+ 600s", "321 unprotected a, 4041 protected a"},
		// The second time, the good news takes twice as long.
		"again": {"a- 400s, a+ 600s, a- 400s, a+ 600s", "301 unprotected a, 461 protected a, 1301 unprotected a, 1521 protected a"},
	} {
		now := start
		if got := story(t, NewCore(5*time.Minute, nil), &now, c.story); got != c.told {
			t.Errorf("%s (%.60s): told %q, want %q", name, c.story, got, c.told)
		}
	}
}

// TestJoined: the VMs of a lost host come in one message, also if they were taken over some seconds
// apart.
func TestJoined(t *testing.T) {
	c, now := NewCore(5*time.Minute, nil), start
	var steps [][]Event
	var all []VM
	for i := range 10 {
		all = append(all, VM{Name: fmt.Sprint("g", i), Primary: "a", Condition: Protected, Ours: true})
	}
	for s := range 600 {
		now = now.Add(time.Second)
		for i := range all {
			if s > 60+i/3 {
				become(&all[i], now, "b", Unprotected)
			}
		}
		if e := c.Step(now, all); e != nil {
			steps = append(steps, e)
		}
	}
	if len(steps) != 1 || len(steps[0]) != 10 {
		t.Errorf("%d messages: %v", len(steps), steps)
	}
}

// TestFlapping: whatever happens, people get few messages, and soon after it ends the last one is
// true.
func TestFlapping(t *testing.T) {
	conditions := []Condition{Protected, Unprotected, NotServed, ShutDown}
	most := 0
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 1))
		c, now := NewCore(5*time.Minute, nil), start
		g := VM{Name: "g", Primary: "a", Condition: Protected, Ours: true}
		last := Event{Host: "a", Condition: Protected}
		longest := 1 + r.IntN(1<<r.IntN(13)) // seconds between two changes
		step := func(seconds int) (n int) {
			for range seconds {
				now = now.Add(time.Second)
				for _, e := range c.Step(now, []VM{g}) {
					last = e
					n++
				}
			}
			return n
		}
		count := 0
		for now.Sub(start) < 24*time.Hour {
			g.Events = g.Events[max(len(g.Events)-4, 0):] // for speed
			become(&g, now, string(("ab" + g.Primary + g.Primary)[r.IntN(4)]), conditions[r.IntN(len(conditions))])
			count += step(1 + r.IntN(longest))
		}
		if most = max(most, count); count > 72 {
			t.Errorf("seed %d: %d messages in a day with changes every %d s at most", seed, count, longest)
		}
		step(2 * 3600)
		if last.Condition.harm() != g.Condition.harm() || g.Condition.harm() < 2 && c.findNews(now, &g) != nil {
			t.Errorf("seed %d: people believe %+v, and it is %+v", seed, last, g)
		}
	}
	t.Logf("at most %d messages in a day", most)
}

// TestSeveralHosts: one host tells at a time, each goes on where the other one ended, and a clock
// that is wrong changes nothing.
func TestSeveralHosts(t *testing.T) {
	for _, ahead := range []time.Duration{0, time.Hour, -time.Hour} {
		a, b := NewCore(5*time.Minute, nil), NewCore(5*time.Minute, nil)
		now, told := start, []string{}
		play := func(seconds int, g VM, byA, byB, linked bool) {
			for i := range seconds {
				now = now.Add(time.Second)
				moved := time.Duration(i) * time.Second // ago
				for _, n := range []struct {
					c     *Core
					ours  bool
					ahead time.Duration
					name  string
				}{{a, byA, 0, "a"}, {b, byB, ahead, "b"}} {
					g := g
					if g.Ours = n.ours; n.name == "b" && g.Primary == "b" {
						happen(&g, now.Add(n.ahead-moved), timeline.Moved, timeline.HostLost)
					}
					for _, e := range n.c.Step(now.Add(n.ahead), []VM{g}) {
						told = append(told, n.name+" "+e.Event)
					}
				}
				if linked {
					b.Heard(a.Told())
					a.Heard(b.Told())
				}
			}
		}
		g := func(primary string, c Condition) VM { return VM{Name: "g", Primary: primary, Condition: c} }
		play(60, g("a", Protected), true, false, true)
		play(600, g("a", Unprotected), true, false, true)  // b's disk is full
		play(100, g("a", NotServed), false, true, false)   // a dies
		play(200, g("a", Unprotected), true, false, true)  // and comes back
		play(9000, g("a", Protected), true, false, true)   // with b
		play(1000, g("b", Unprotected), false, true, true) // a dies again
		want := "a unprotected, b not_served, a unprotected, a protected, b taken_over"
		if got := strings.Join(told, ", "); got != want {
			t.Errorf("clock of b ahead by %s: %s, want %s", ahead, got, want)
		}
	}
}

// TestOutageAfterUnheardEnd: host a has reported an outage. Host b may have reported its end and
// died before host a heard of that, and then people believe that the VM is served.
func TestOutageAfterUnheardEnd(t *testing.T) {
	type host struct {
		core *Core
		now  time.Time
	}
	watch := func(a *host, seconds int, c Condition, ours bool) (events []Event) {
		for range seconds {
			a.now = a.now.Add(time.Second)
			events = append(events, a.core.Step(a.now, []VM{{Name: "g", Primary: "b", Condition: c, Ours: ours}})...)
		}
		return events
	}
	restart := func(a *host) { a.core = NewCore(5*time.Minute, a.core.Told()) }
	for name, c := range map[string]struct {
		between  func(a *host)
		messages int
	}{
		"host a has watched the outage": {func(*host) {}, 0},
		"host a was off":                {restart, 1},
		"host a has seen the VM served": {func(a *host) { watch(a, 100, Unprotected, false) }, 1},
		"host a was off, and a third host has heard only of a later outage": {func(a *host) {
			restart(a)
			a.core.Heard(map[string]Told{"g": {Condition: NotServed, At: a.now}})
		}, 1},
	} {
		a := &host{NewCore(5*time.Minute, nil), start}
		if first := watch(a, 100, NotServed, true); len(first) != 1 {
			t.Fatalf("%s: the first outage gives %+v", name, first)
		}
		c.between(a)
		got := watch(a, 3600, NotServed, true)
		if len(got) != c.messages || len(got) == 1 && (got[0].Event != string(NotServed) || got[0].Reminder) {
			t.Errorf("%s: got %+v, want %d messages of an outage", name, got, c.messages)
		}
	}

	a, count := &host{NewCore(5*time.Minute, nil), start}, 0
	for range 24 * 60 {
		restart(a)
		count += len(watch(a, 60, NotServed, true))
	}
	if count > 32 {
		t.Errorf("a daemon that restarts each minute sends %d messages in a day", count)
	}
}

// TestLongOutageIsAlwaysReported: however many messages came before, and although the message about
// the end of the last outage still waits, people hear of a new outage within five minutes.
func TestLongOutageIsAlwaysReported(t *testing.T) {
	const served, began = 1200, 1200 + 1
	for name, between := range map[string]func(*Core) *Core{
		"the same daemon":    func(c *Core) *Core { return c },
		"a restarted daemon": func(c *Core) *Core { return NewCore(c.after, c.Told()) },
	} {
		now := start
		c := NewCore(5*time.Minute, map[string]Told{"g": {Condition: Protected, At: start, Often: 10}})
		if got := story(t, c, &now, fmt.Sprintf("a! 100s, a+ %ds", served-100)); got != "31 not_served a" {
			t.Fatalf("%s: the first outage gives %q", name, got)
		}
		if got, want := story(t, between(c), &now, "a! 9000s"), fmt.Sprint(began+300, " not_served a"); got != want {
			t.Errorf("%s: told %q, want %q", name, got, want)
		}
	}
}
