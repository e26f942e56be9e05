package cli

import (
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
)

// TestProtectionCost: what a guest did in half an hour, as costs.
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
