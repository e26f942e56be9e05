package lag

import (
	"maps"
	"testing"
	"time"

	"colod/qmp/disk/diskflow"
)

const lookEvery = 200 * time.Millisecond

var (
	healthySites = map[string]site{
		"a quick host":    {wake: tick, qemuRate: 500 * mib, linkRate: 110 * mib, seek: tick},
		"a busy host":     {wake: 30 * tick, qemuRate: 40 * mib, linkRate: 110 * mib, seek: 5 * tick},
		"a spinning disk": {wake: tick, qemuRate: 500 * mib, linkRate: 110 * mib, seek: 46 * tick},
		"a distant host":  {wake: 40 * tick, qemuRate: 500 * mib, linkRate: 110 * mib, seek: tick},
		"100 Mbit/s":      {wake: tick, qemuRate: 500 * mib, linkRate: 11 * mib, queue: 20 * tick, seek: tick},
	}
	// Each of these has a part that is far slower than its allowance. A delay within the
	// allowances, such as that of a queue of 50 ms, looks like a distant host.
	sickSites = map[string]site{
		"a starved processor":   {wake: 400 * tick, qemuRate: 15 * mib, linkRate: 110 * mib, seek: tick},
		"answers 140 ms late":   {wake: 140 * tick, qemuRate: 500 * mib, linkRate: 110 * mib, seek: tick},
		"answers 200 ms late":   {wake: 200 * tick, qemuRate: 500 * mib, linkRate: 110 * mib, seek: tick},
		"answers 400 ms late":   {wake: 400 * tick, qemuRate: 500 * mib, linkRate: 110 * mib, seek: tick},
		"a dying disk":          {wake: tick, qemuRate: 500 * mib, linkRate: 110 * mib, seek: 600 * tick},
		"a link with 10 Mbit/s": {wake: tick, qemuRate: 500 * mib, linkRate: 1200 << 10, seek: tick},
	}
)

// listLoads returns each load with responses that never differ, seldom, and often.
func listLoads() map[string]load {
	loads := map[string]load{
		"a quiet VM":            {},
		"a bulk writer":         {bulk: 4 * mib, rest: 500 * tick},
		"a restless writer":     {bulk: 8 * mib},
		"a synced writer":       {synced: 1},
		"eight synced writers":  {synced: 8},
		"changing memory":       {changed: 8 * mib},
		"all of them at a time": {bulk: 4 * mib, rest: 500 * tick, synced: 2, changed: 8 * mib},
	}
	for name, l := range maps.Clone(loads) {
		l.differs = 2 * time.Second
		loads[name+", some responses differ"] = l
		l.differs = 300 * tick
		loads[name+", many responses differ"] = l
	}
	return loads
}

// watch returns the first verdict within the span.
func watch(j *Judge, m *model, span time.Duration) (v Verdict) {
	for end := m.now + span; v.Part == None && m.now < end; {
		v = j.Look(lookEvery, m.pass(lookEvery))
	}
	return v
}

// TestHealthySiteStays: no load makes a host look sick that is only busy, distant or cheap.
func TestHealthySiteStays(t *testing.T) {
	for siteName, s := range healthySites {
		for loadName, l := range listLoads() {
			var j Judge
			m := newModel(s, l, 1)
			if v := watch(&j, m, 5*time.Minute); v.Part != None {
				t.Errorf("%s with %s: after %v: %s", siteName, loadName, m.now, v.Reason)
			}
		}
	}
}

// TestNoLoadHidesSickness: a client that needs no disk keeps half of its rate, or the sick host is
// given up within 30 s. The healthy minute before must leave no credit.
func TestNoLoadHidesSickness(t *testing.T) {
	for siteName, s := range sickSites {
		for loadName, l := range listLoads() {
			var j Judge
			m := newModel(healthySites["a quick host"], l, 1)
			watch(&j, m, time.Minute)
			healthy := m.responses
			if m.site = s; watch(&j, m, 30*time.Second).Part != None {
				continue
			}
			m.responses = 0
			if m.pass(time.Minute); m.responses < healthy/2 {
				t.Errorf("%s with %s: %d responses in place of %d, and the lag is only %v", siteName, loadName, m.responses, healthy, j.Lag())
			}
		}
	}
}

// TestWorkExcusesOnlyItsOwnWaits: the VM waits all the time for one part, while another part gets
// much work done.
func TestWorkExcusesOnlyItsOwnWaits(t *testing.T) {
	type change func(s *Sample, second uint64)
	waits := map[string]change{
		"disk": func(s *Sample, n uint64) {
			s.Disks = diskflow.Backlog{Oldest: n + 1, IsFlushing: true, Answers: n + 1}
		},
		"pause": func(s *Sample, n uint64) {
			s.Disks, s.IsPaused = diskflow.Backlog{Oldest: n + 1, IsFlushing: true, Answers: n + 1}, true
		},
		"checkpoint": func(s *Sample, n uint64) { s.Turn, s.Checkpoints = OtherTurn, 1+n/2 },
		"output":     func(s *Sample, n uint64) { s.OutputWait = time.Duration(n) * time.Second },
	}
	works := map[string]change{
		"writes": func(s *Sample, n uint64) { s.Disks.Answers, s.Disks.Bytes = 1+50*n, n*50*mib },
		"open writes": func(s *Sample, n uint64) {
			s.Disks = diskflow.Backlog{Oldest: n + 1, OldestWrite: n + 1, Answers: 1 + 50*n, Bytes: n * 50 * mib}
		},
		"state":       func(s *Sample, n uint64) { s.StateBytes = n * 50 * mib },
		"checkpoints": func(s *Sample, n uint64) { s.Checkpoints = 1 + 10*n },
	}
	for _, c := range []struct{ wait, work string }{
		{"disk", "state"}, {"disk", "checkpoints"}, {"pause", "state"},
		{"checkpoint", "writes"}, {"checkpoint", "open writes"},
		{"output", "writes"}, {"output", "open writes"}, {"output", "state"},
	} {
		var j Judge
		var v Verdict
		limit := uint64(20)
		if c.wait == "output" { // later, the rule for a sluggish secondary would decide in any case
			limit = uint64(mostSluggish / time.Second)
		}
		for second := uint64(0); second < limit && v.Part == None; second++ {
			s := Sample{Name: "s"}
			waits[c.wait](&s, second)
			works[c.work](&s, second)
			v = j.Look(time.Second, s)
		}
		if v.Part == None || v.IsSilent {
			t.Errorf("waits for %s beside %s: %+v, and the lag is %v", c.wait, c.work, v, j.Lag())
		}
	}
}

// TestOneLongWaitIsForgiven: all responses differ, so the clients wait most of the time anyway.
// One checkpoint then takes 9 s.
func TestOneLongWaitIsForgiven(t *testing.T) {
	var j Judge
	s := Sample{Name: "s", Turn: OtherTurn}
	for n := range 1000 {
		if isLongWait := n >= 100 && n < 145; !isLongWait && n%5 != 0 {
			s.Checkpoints++
		}
		if v := j.Look(lookEvery, s); v.Part != None {
			t.Fatalf("at look %d: %s", n, v.Reason)
		}
	}
}
