package cli

import (
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/internal/cli/clitest"
)

// TestFailedPartsWithoutPairs: a new or spare host shows what is wrong with it.
func TestFailedPartsWithoutPairs(t *testing.T) {
	st := clitest.NewStatus()
	st.Supervision = []api.SupervisedPart{{Part: "certificate", State: "failed", Reason: "the key is unreadable"}, {Part: "listen", State: "ok", Reason: "fine"}}
	socket := serveAnswer(t, st)
	for _, line := range []string{"status", "top --once"} {
		_, out, _ := runLine(t, socket, line)
		if !strings.Contains(out, "no pairs\n") || !strings.Contains(out, "certificate failed for -: the key is unreadable") || strings.Contains(out, "fine") {
			t.Errorf("%s:\n%s", line, out)
		}
	}
}

// TestStatusNamesTheLostHost: the line of an unprotected guest has the cause, and one warning.
func TestStatusNamesTheLostHost(t *testing.T) {
	const days = 72 * time.Hour
	lastHeard := time.Now().Add(-days).Truncate(time.Minute).Add(10 * time.Second)
	paths := []api.PeerPath{{HeardMS: -1}, {HeardMS: float64(time.Since(lastHeard).Milliseconds())}, {HeardMS: float64(2 * days.Milliseconds())}}
	lost := api.Peer{Node: "b", Paths: paths}
	since := "host b has not answered since " + lastHeard.Format("2006-01-02 15:04")
	for name, c := range map[string]struct {
		peers  []api.Peer
		parts  []api.SupervisedPart
		halted string
		want   string
	}{
		"lost":              {peers: []api.Peer{lost}, parts: []api.SupervisedPart{{Part: "node/b", State: "ok"}, {Part: "node/b/path/0", State: "ok"}}, want: since},
		"never heard":       {peers: []api.Peer{{Node: "b", Paths: paths[:1]}}, want: "host b does not answer"},
		"only heartbeats":   {peers: []api.Peer{{Node: "b", Paths: []api.PeerPath{{Up: true, HeardMS: 5}}}}, want: "host b does not answer"},
		"two lost":          {peers: []api.Peer{lost, {Node: "c"}}, want: since + ", and host c does not answer"},
		"another refuses":   {peers: []api.Peer{lost, {Node: "c", Up: true}}, want: "the daemon's reason"},
		"a spare refuses":   {peers: []api.Peer{lost}, parts: []api.SupervisedPart{{Part: "node/c", State: "ok"}}, want: "the daemon's reason"},
		"lost, and a fault": {peers: []api.Peer{lost}, halted: "the disk is full", want: since + "; the daemon's reason"},
	} {
		st := clitest.NewStatus("web1")
		p := &st.Pairs[0]
		p.State, p.Reason, p.Peers, p.Halted, st.Supervision = "solo", "not protected: the daemon's reason", c.peers, c.halted, c.parts
		_, out, _ := runLine(t, serveAnswer(t, st), "status")
		if want := "\nweb1: NOT PROTECTED, the next failure interrupts the service: " + c.want + "\n"; !strings.Contains(out, want) {
			t.Errorf("%s: want %q in\n%s", name, want, out)
		}
	}
}

// TestMissedBoundIsShown: the status and the summary say by how much, and what would help.
func TestMissedBoundIsShown(t *testing.T) {
	st := clitest.NewStatus("g")
	c := &st.Pairs[0].Checkpoints
	c.MaxPauseMS, c.SlowedPercent = 100, 12
	var b strings.Builder
	if printStatus(&b, st); !strings.Contains(b.String(), "slowed by 12 %") || strings.Contains(b.String(), "longer than") {
		t.Errorf("within the bound:\n%s", &b)
	}
	c.Recent, c.Missed, c.MissedLongestMS, c.MissedAdvice = 18, 17, 794.2, "Do this"
	if printStatus(&b, st); !strings.Contains(b.String(), "17 of the last 18 pauses took longer than checkpoint.max_pause (100 ms), up to 795 ms. Do this\n") {
		t.Errorf("beyond it:\n%s", &b)
	}
	b.Reset()
	now := time.Now()
	records := []api.CheckpointRecord{{Time: now.Add(-time.Minute), StopMS: 90}, {Time: now, RequestMS: 5, StopMS: 790, Bytes: 90 << 20, Relaxed: true}}
	costOf(records, nil, &st.Pairs[0], time.Time{}, now).write(&b)
	if !strings.Contains(b.String(), "1 took longer than checkpoint.max_pause (100 ms), up to 795 ms") || !strings.Contains(b.String(), "max_slowdown_percent") {
		t.Errorf("summary:\n%s", &b)
	}
}
