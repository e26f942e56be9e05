package cli

import (
	"encoding/json"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/cli/clitest"
	"colod/coordinator/api"
)

// TestProtectionCost: what a VM did in half an hour, as costs.
func TestProtectionCost(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	if c := costOf(nil, nil, &api.PairStatus{}, time.Time{}, now); c != nil {
		t.Errorf("without a checkpoint: %+v", c)
	}
	var records []api.CheckpointRecord
	for i := range 60 {
		why := []string{"timer"}
		if i%3 == 0 {
			why = []string{"payload"}
		}
		records = append(records, api.CheckpointRecord{Time: now.Add(time.Duration(i-60) * 30 * time.Second), Reasons: why, StopMS: 60})
	}
	points := []api.Point{
		{Role: "speaker", State: "solo", LinkOut: 1 << 40}, // nobody was protected then
		{Role: "speaker", State: "protected", LinkOut: 1 << 20, StateRate: 1 << 20},
		{Role: "speaker", State: "checkpointing", LinkOut: 4 << 20},
	}
	st := &api.PairStatus{HoldUS: api.Quantiles{P50: 400, P99: 9000}, VM: &api.VMStatus{Memory: 512 << 20}}
	c := costOf(records, points, st, time.Time{}, now)
	if c.Hours != 0.5 || c.All != 120 || c.Checkpoints["payload"] < 39.9 || c.Checkpoints["payload"] > 40.1 || c.Wire != 3<<20 || c.WirePeak != 4<<20 ||
		c.Memory != 1280<<20 || c.StopShare < 0.0019 || c.StopShare > 0.0021 || c.Fit != "good" {
		t.Errorf("%+v", c)
	}
	var out strings.Builder
	c.write(&out)
	for _, want := range []string{"last 30m0s", "good", "0.2 %", "120 per hour (40 payload, 80 timer)", "0.4 ms", "3072 KiB/s", "1280 MiB"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, out.String())
		}
	}
	for _, at := range []int{1, 30, 60} { // the clock was set back, at last after the newest checkpoint
		set := slices.Clone(records)
		for i := range set[:at] {
			set[i].Time = set[i].Time.Add(3 * time.Hour)
		}
		if c := costOf(set, points, st, time.Time{}, now); c.All < 118 || c.All > 125 {
			t.Errorf("clock set back after %d checkpoints: %g per hour", at, c.All)
		}
	}
	st.State, st.Since = "protected", now.Add(-time.Hour)
	if c := costOf(records[59:], points, st, time.Time{}, now); c.All != 1 {
		t.Errorf("one checkpoint in an hour of protection: %g per hour", c.All)
	}
	if c := costOf(records[59:], points, st, now.Add(-30*time.Minute), now); c.All != 2 {
		t.Errorf("one checkpoint in the half hour that was asked for: %g per hour", c.All)
	}
	st.Since = now.Add(-time.Minute)
	out.Reset()
	costOf(records[59:], points, st, time.Time{}, now).write(&out)
	if !strings.Contains(out.String(), "1 in this time (1 timer)") || strings.Contains(out.String(), "60") {
		t.Errorf("one checkpoint in a minute:\n%s", &out)
	}
	st.HoldUS.P50 = 60_000
	out.Reset()
	c = costOf(records, points, st, time.Time{}, now)
	if c.write(&out); c.Fit != "poor" || !strings.Contains(out.String(), "half of its packets wait for at most 60.0 ms\n  checkpoints") {
		t.Errorf("slow answers: %s, without the reason:\n%s", c.Fit, &out)
	}
}

// TestCostOfWaiting: four stalls of 2 s in 26 s are poor, however short the pauses are. What
// happened before the time that was asked for does not count.
func TestCostOfWaiting(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	from := now.Add(-26 * time.Second)
	st := &api.PairStatus{State: "protected", Since: now.Add(-time.Hour), HoldUS: api.Quantiles{P50: 10, P99: 20}}
	var records []api.CheckpointRecord
	for i := range 4 {
		records = append(records, api.CheckpointRecord{Time: from.Add(time.Duration(i+1) * 5 * time.Second), Reasons: []string{"silence-secondary"}, BufferMS: 2000, StopMS: 39})
	}
	var points []api.Point
	for ago := 900; ago > 0; ago-- {
		p := api.Point{Time: now.Add(-time.Duration(ago) * time.Second), Role: "speaker", State: "protected", Frames: 10, DelayP50: 3000, DelayP99: 40_000, LinkOut: 1 << 20}
		if p.Time.Before(from) {
			p.Frames, p.DelayP50, p.DelayP99, p.LinkOut = 1000, 10, 20, 1<<30
		}
		points = append(points, p)
	}
	var out strings.Builder
	costOf(records, points, st, from, now).write(&out)
	for _, want := range []string{"last 26s", "poor: the VM is paused for 0.6 % of the time, its output waits for a checkpoint for 31 %",
		"3.0 ms for half of the VM's packets, 40.0 ms for 1 in 100\n", "1024 KiB/s at the busiest moment\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
	out.Reset()
	costOf(records, points, st, now.Add(-time.Hour), now).write(&out)
	if !strings.Contains(out.String(), "for 1 in 100 (in the last 15m0s only)") {
		t.Errorf("an hour, of which colod keeps the delays of 15 minutes:\n%s", &out)
	}
}

// TestEndOfReports: the quiet time after the last report belongs to the time that was asked for.
func TestEndOfReports(t *testing.T) {
	now := time.Now()
	for f, want := range map[*reportFlags]time.Time{{since: "1h"}: now, {since: "1h", dir: "old"}: {}, {}: {}, {since: "2h", until: "1h"}: now.Add(-time.Hour)} {
		filter, err := f.filter(now)
		if got := f.end(filter, now); err != nil || !got.Equal(want) {
			t.Errorf("%+v: %v, %v", f, got, err)
		}
	}
}

// TestVerdictOutlastsARestart: a quiet day counts beside the boot after it. The week between them,
// in which the VM was off, does not.
func TestVerdictOutlastsARestart(t *testing.T) {
	booted := time.Now().Add(-20 * time.Second)
	var day, boot []api.CheckpointRecord
	for i := range 25 {
		day = append(day, api.CheckpointRecord{N: uint64(i + 1), Time: booted.Add(time.Duration(i-8*24) * time.Hour), Reasons: []string{"timer"}, StopMS: 20})
	}
	for i, why := range []string{"arming", "silence-secondary", "silence-secondary"} {
		boot = append(boot, api.CheckpointRecord{N: uint64(i + 1), Time: booted.Add(time.Duration(i) * 5 * time.Second), Reasons: []string{why}, BufferMS: 2000})
	}
	st := clitest.NewStatus("web1")
	vm := &st.Pairs[0]
	vm.Peers, vm.Since, vm.HoldUS.P50 = nil, booted, 2e6
	socket := serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch enc := json.NewEncoder(w); path.Base(r.URL.Path) {
		case "status":
			_ = enc.Encode(st)
		case "web1":
			_ = enc.Encode(vm)
		case "series":
			_ = enc.Encode(api.SeriesAnswer{Points: []api.Point{{Time: booted, Role: "speaker", State: "protected"}}})
		case "checkpoints":
			records := boot
			if r.URL.Query().Get("since") == "all" {
				records = slices.Concat(day, boot)
			}
			for _, record := range records {
				_ = enc.Encode(record)
			}
		}
	}))
	if code, out, errOut := runLine(t, socket, "report summary web1"); code != exitOK || !strings.HasPrefix(out, "Protection costs web1 little: in the last 24h") {
		t.Errorf("exit code %d: %s%s", code, out, errOut)
	}
}
