package alerts

import (
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/metrics"
	"colod/internal/util/loghist"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// healthy is host a, the primary of the protected VM g.
func healthy() *metrics.Snapshot {
	peers := []api.Peer{{Node: "b", Up: true, State: "protected", Paths: []api.PeerPath{{Up: true}, {Path: 1, Up: true}}}}
	s := &metrics.Snapshot{
		Host: "a", CertExpires: start.AddDate(1, 0, 0), EtcdExpires: map[string]time.Time{"w:2379": start.AddDate(1, 0, 0)}, Peers: peers,
		Supervision: metrics.Supervision{Failures: map[string]uint64{}},
		VMs: []metrics.VM{{Status: &api.PairStatus{
			Pair: "g", Node: "a", State: "protected", Role: "speaker", Speaker: "a", Generation: 9, Peers: peers,
			Checkpoints: api.Checkpoints{Reasons: map[string]uint64{}},
		}}},
	}
	s.VMs[0].Traffic.Delay = new(loghist.Hist)
	s.VMs[0].Reports.Tolerances = []api.ToleranceUses{{Name: "date"}}
	return s
}

// fault changes the snapshot. It is applied every 10 seconds.
type fault func(s *metrics.Snapshot, p *metrics.VM)

func failParts(names ...string) fault {
	return func(s *metrics.Snapshot, _ *metrics.VM) {
		s.Parts = nil
		for _, name := range names {
			s.Parts = append(s.Parts, api.SupervisedPart{Part: name, State: "failed", Reason: "it ends", Expiring: true})
		}
	}
}

// slowAmong adds 999 short durations, and so many long ones.
func slowAmong(h *loghist.Hist, slow int) {
	for range 999 {
		h.Add(100 * time.Millisecond)
	}
	for range slow {
		h.Add(time.Second)
	}
}

// TestFind: 10 minutes of each fault give these titles, and every row is among them.
func TestFind(t *testing.T) {
	type S = metrics.Snapshot
	type P = metrics.VM
	found := map[string]bool{}
	for _, c := range []struct {
		want  string
		fault fault
	}{
		{"", func(*S, *P) {}},
		{"two hosts are the primary of g", func(s *S, _ *P) { s.Peers[0].State = "solo" }},
		{"a has no network to the clients of g", func(_ *S, p *P) { p.Status.Role, p.Status.Unreachable = "secondary", "br0" }},
		{"", func(_ *S, p *P) { p.Status.Unreachable = "br0" }}, // it does not serve clients
		{"no host can take over the VMs of a", failParts("arbiter", "arbiter/w:2379")},
		{"the check of the witness (w:2379) on a does not work", failParts("arbiter/w:2379")},
		{"state_dir on a does not work; the setup of g on a does not work", failParts("state_dir", "node/b", "pair/g/setup")},
		{"the disks of g have parted", func(_ *S, p *P) { p.Status.Disks = &api.DiskStatus{Parted: "a and b"} }},
		{"the storage of a is nearly full", failParts("storage")},
		{"a cannot reach host b", func(s *S, _ *P) { s.Peers[0].Up, s.Peers[0].Paths[0].Up = false, false }},
		// it is unprotected
		{"", func(s *S, p *P) { s.Peers[0].Up, p.Status.State = false, "solo" }},
		{"path 1 from a to b is silent", func(s *S, _ *P) { s.Peers[0].Paths[1].Up = false }},
		{"g changes its roles again and again", func(_ *S, p *P) { p.Status.Generation++; p.Faults++ }},
		{"", func(_ *S, p *P) { p.Status.Generation++ }}, // on request
		{"", func(_ *S, p *P) { p.Status.Generation = min(p.Status.Generation+1, 14); p.Faults++ }},
		{"g needs 6 checkpoints per second", func(_ *S, p *P) { p.Status.Checkpoints.Count += 60 }},
		{"", func(_ *S, p *P) { p.Status.Checkpoints.Count += 400; p.Status.Checkpoints.Reasons["timer"] += 400 }},
		{"checkpoints pause g for more than 250ms", func(_ *S, p *P) { slowAmong(&p.Took.Stop, 20) }},
		{"checkpoints pause g for more than 250ms", func(_ *S, p *P) { slowAmong(&p.Took.Transfer, 20) }},
		{"clients of g wait more than 500ms for colod", func(_ *S, p *P) { slowAmong(p.Traffic.Delay, 20) }},
		{"", func(_ *S, p *P) { slowAmong(p.Traffic.Delay, 5); slowAmong(&p.Took.Stop, 5) }},
		{"colod on a is too slow for g", func(_ *S, p *P) { p.Traffic.InputLost++ }},
		{"", func(_ *S, p *P) { p.Traffic.InputLost = 1 }}, // long ago
		{"g has been in maintenance for hours", func(_ *S, p *P) { p.Status.Maintenance = &api.MaintenanceInfo{} }},
		{"the certificate of a expires in 20 days", func(s *S, p *P) { s.CertExpires = start.AddDate(0, 0, 20); failParts("certificate")(s, p) }},
		// of one that lives for a day
		{"", func(s *S, _ *P) { s.CertExpires = start.AddDate(0, 0, 1) }},
		{"the certificate of the etcd member w:2379 expires in 0 days", func(s *S, _ *P) { s.EtcdExpires["w:2379"] = start.AddDate(0, 0, -3) }},
		{"the token grafana expires in 20 days", func(s *S, _ *P) { s.TokenExpires = map[string]time.Time{"grafana": start.AddDate(0, 0, 20)} }},
		{"", func(s *S, _ *P) { s.TokenExpires = map[string]time.Time{"grafana": start.AddDate(0, 0, 40)} }},
		{"the clock of g has lost 17s", func(_ *S, p *P) { p.Status.TimeLostMS = 17200 }},
		{"the backup of g on a has failed", func(_ *S, p *P) { p.Status.LastBackup = &api.BackupOutcome{Error: "no room"} }},
		{"", func(_ *S, p *P) { p.Status.LastBackup = &api.BackupOutcome{} }},
		{"g has had no backup for two nights", func(_ *S, p *P) { p.Status.BackupOverdue = "no backup was made" }},
		{"a cannot keep its events", func(s *S, _ *P) { s.EventsLost = 1 }},
		{"QEMU on a hung", func(s *S, _ *P) { s.Supervision.Failures["vm"] = 1 }},
		{"the heartbeat process on a ends again and again", func(s *S, _ *P) { s.Supervision.HeartbeatRestarts = 3 }},
		{"tolerance date of g may hide too much", func(_ *S, p *P) { p.Reports.Tolerances[0].Followed++; p.Reports.Tolerances[0].Uses += 5 }},
		{"", func(_ *S, p *P) { p.Reports.Tolerances[0].Followed++; p.Reports.Tolerances[0].Uses += 50 }},
	} {
		var e Evaluator
		var last []Finding
		s := healthy()
		for i := range 60 {
			c.fault(s, &s.VMs[0])
			last = e.Evaluate(start.Add(time.Duration(i)*10*time.Second), s)
		}
		var titles []string
		for _, f := range last {
			if f.Quiet {
				continue
			}
			titles, found[f.Name] = append(titles, f.Title), true
			if f.Advice == "" || strings.Contains(f.Advice, "{{") {
				t.Errorf("%s advises %q", f.Name, f.Advice)
			}
		}
		if got := strings.Join(titles, "; "); got != c.want {
			t.Errorf("found %q, want %q", got, c.want)
		}
	}
	events := []string{"not_served", "crashed", "damaged", "unprotected"}
	for _, c := range table {
		if !found[c.Name] && !found[c.SentAs] && !slices.Contains(events, c.SentAs) {
			t.Errorf("no case gives a message for %s", c.Name)
		}
	}
}

func TestCounters(t *testing.T) {
	var c counters
	at := func(minutes int, value uint64) uint64 {
		c.advance(start.Add(time.Duration(minutes) * time.Minute))
		return c.increase("k", value, 10*time.Minute)
	}
	got := []uint64{at(0, 3), at(5, 4), at(14, 4), at(15, 4), at(16, 1), at(17, 1), at(27, 1)}
	if want := []uint64{3, 4, 4, 0, 1, 1, 0}; !slices.Equal(got, want) {
		t.Errorf("increases %v, want %v", got, want)
	}
	for minute := range 1000 {
		at(30+minute, 1)
	}
	if n := len(c.series["k"].points); n > pointsPerSpan+1 {
		t.Errorf("%d points are kept", n)
	}
	c.advance(c.now.Add(time.Second))
	if c.advance(c.now.Add(time.Second)); len(c.series) > 0 {
		t.Error("a series that nobody uses is kept")
	}
}
