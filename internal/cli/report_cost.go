package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/placement"
	"colod/internal/divergence/report"
)

// protectionCost is what protection costs a guest by what it did lately.
type protectionCost struct {
	Hours       float64            `json:"hours"` // that the figures are of
	Checkpoints map[string]float64 `json:"checkpoints_per_hour"`
	All         float64            `json:"all_checkpoints_per_hour"`
	StopShare   float64            `json:"stop_share"` // of the time in which the guest was paused, 0 to 1
	DelayP50US  float64            `json:"delay_p50_us"`
	DelayP99US  float64            `json:"delay_p99_us"`
	Wire        float64            `json:"wire"`      // between the hosts, bytes per second
	WirePeak    float64            `json:"wire_peak"` // in the busiest interval
	Memory      uint64             `json:"secondary_memory,omitempty"`
	Emulated    bool               `json:"emulated,omitempty"`
	Fit         string             `json:"fit"` // good, fair or poor

	LongestPauseMS float64 `json:"longest_pause_ms"`
	MaxPauseMS     float64 `json:"max_pause_ms,omitempty"` // checkpoint.max_pause
	// SlowedSeconds is for how long the guest changed memory so fast that this bound slowed it, and SlowedShare by how much, 0 to 1.
	SlowedSeconds float64 `json:"slowed_seconds,omitempty"`
	SlowedShare   float64 `json:"slowed_share,omitempty"`
}

// Bounds of what is called good and fair: the share of time in which the guest is paused, and the delay of most answers.
const (
	goodShare, fairShare   = 0.01, 0.10
	goodDelayUS, fairDelay = 5_000, 50_000
)

// rateAfter is how long a guest must have been watched before people read a rate per hour: one checkpoint in a minute is not 60 per hour.
const rateAfter = 10 * time.Minute

// costOf adds up checkpoints and intervals of a primary from a time on, which may be zero, until now.
func costOf(records []api.CheckpointRecord, points []api.Point, st *api.PairStatus, from, now time.Time) *protectionCost {
	c := &protectionCost{Checkpoints: map[string]float64{}, DelayP50US: st.HoldUS.P50, DelayP99US: st.HoldUS.P99}
	if len(records) == 0 {
		return nil
	}
	var back report.SetBack
	for _, r := range records {
		back.Next(r.Time)
	}
	back.Next(now)
	watched := now.Sub(records[0].Time) + back.By
	if st.Protected() { // perhaps without a checkpoint for a while; the status gives times by the present clock
		begin := st.Since
		if begin.Before(from) {
			begin = from
		}
		watched = max(watched, now.Sub(begin))
	}
	c.Hours = max(watched, time.Minute).Hours()
	stop := 0.0
	for _, r := range records {
		stop += r.StopMS
		for _, why := range r.Reasons {
			c.Checkpoints[why] += 1 / c.Hours
		}
	}
	c.addPauses(records, st.Checkpoints.MaxPauseMS)
	c.All = float64(len(records)) / c.Hours
	c.StopShare = min(stop/1000/3600/c.Hours, 1)
	n := 0
	for _, p := range points {
		if p.Role != "speaker" || p.State != "protected" && p.State != "checkpointing" {
			continue
		}
		n++
		wire := p.LinkIn + p.LinkOut + p.StateRate
		c.Wire += wire
		c.WirePeak = max(c.WirePeak, wire)
	}
	c.Wire /= float64(max(n, 1))
	if vm := st.VM; vm != nil {
		c.Emulated = vm.Accel == "tcg"
		if vm.Memory > 0 {
			c.Memory = placement.SecondaryMemory(vm.Memory)
		}
	}
	switch {
	case c.StopShare <= goodShare && c.DelayP50US <= goodDelayUS:
		c.Fit = "good"
	case c.StopShare <= fairShare && c.DelayP50US <= fairDelay:
		c.Fit = "fair"
	default:
		c.Fit = "poor"
	}
	return c
}

// addPauses finds the longest pause, and how much the bound on pauses has slowed the guest.
func (c *protectionCost) addPauses(records []api.CheckpointRecord, maxPauseMS float64) {
	c.MaxPauseMS = maxPauseMS
	pausedMS := 0.0
	for i, r := range records {
		c.LongestPauseMS = max(c.LongestPauseMS, r.StopMS)
		// Only a checkpoint of the same run of colod tells when the interval began.
		if r.Slowed && i > 0 && records[i-1].N+1 == r.N && r.Time.After(records[i-1].Time) {
			c.SlowedSeconds += r.Time.Sub(records[i-1].Time).Seconds()
			pausedMS += records[i-1].StopMS
		}
	}
	if c.SlowedSeconds > 0 {
		c.SlowedShare = min(pausedMS/1000/c.SlowedSeconds, 1)
	}
}

// protectionCost asks the daemon what the pair has cost since then; nil without a checkpoint.
func (c *cli) protectionCost(ctx context.Context, name, since string, from time.Time) (*protectionCost, error) {
	node, err := c.fetchStatus(ctx, nil)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(node.Pairs, func(p api.PairStatus) bool { return p.Pair == name })
	if i < 0 {
		return nil, fmt.Errorf("pair %s is not on this node", name)
	}
	var records []api.CheckpointRecord
	if err := c.client().Checkpoints(ctx, name, since, func(r api.CheckpointRecord) error {
		records = append(records, r)
		return nil
	}); err != nil {
		return nil, reached(err)
	}
	series, err := c.client().Series(ctx, name, 0)
	if err != nil {
		return nil, reached(err)
	}
	return costOf(records, series.Points, &node.Pairs[i], from, time.Now()), nil
}

func (c *protectionCost) write(w io.Writer) {
	fmt.Fprintf(w, "what protection costs, by the last %s\n", (time.Duration(c.Hours * float64(time.Hour))).Round(time.Second))
	line := func(name, format string, args ...any) {
		fmt.Fprintf(w, "  %-12s %s\n", name, fmt.Sprintf(format, args...))
	}
	line("fit", "%s: the guest is paused for %.2g %% of the time, and half of its packets wait for at most %.1f ms", c.Fit, 100*c.StopShare, c.DelayP50US/1000)
	if c.Hours < rateAfter.Hours() {
		line("checkpoints", "%.0f in this time (%s); after %.0f minutes of load this is a rate per hour", c.All*c.Hours, scaled(c.Checkpoints, c.Hours), rateAfter.Minutes())
	} else {
		line("checkpoints", "%.0f per hour (%s)", c.All, scaled(c.Checkpoints, 1))
	}
	if c.SlowedSeconds > 0 {
		line("slowed", "by %.0f %% for %.0f s, in which the guest changed memory fast; the longest pause was %.0f ms, and checkpoint.max_pause is %.0f ms",
			100*c.SlowedShare, c.SlowedSeconds, c.LongestPauseMS, c.MaxPauseMS)
	}
	line("added delay", "%.1f ms for half of the guest's packets, %.1f ms for 1 in 100", c.DelayP50US/1000, c.DelayP99US/1000)
	line("wire", "%s/s between the hosts, %s/s at the busiest moment", size(uint64(c.Wire)), size(uint64(c.WirePeak)))
	if c.Memory > 0 {
		line("memory", "%d MiB on each of the two hosts", c.Memory>>20)
	}
	if c.Emulated {
		line("note", "this guest runs without KVM: with KVM pauses and delays are many times shorter")
	}
}

// scaled are the counts in some hours, from those per hour.
func scaled(perHour map[string]float64, hours float64) string {
	rounded := map[string]uint64{}
	for k, v := range perHour {
		rounded[k] = uint64(v*hours + 0.5)
	}
	return counts(rounded)
}

// summary is the answer of report summary.
type summary struct {
	*report.Summary
	Protection *protectionCost `json:"protection,omitempty"`
}
