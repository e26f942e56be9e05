package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"colod/cmd/internal/cli/display"
	"colod/compare/report"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/health"
	"colod/coordinator/site/placement"
	"colod/internal/util/usertext"
)

// This file computes and prints what protection costs a VM, for colod report summary. A record
// describes one checkpoint (api.CheckpointRecord). A point has the VM's activity in one interval of
// time (api.Point). The bound is checkpoint.max_pause, the longest pause that the user allows.

// protectionCost is what protection has recently cost a VM.
type protectionCost struct {
	Hours       float64            `json:"hours"` // that the figures are of
	Checkpoints map[string]float64 `json:"checkpoints_per_hour"`
	All         float64            `json:"all_checkpoints_per_hour"`
	StopShare   float64            `json:"stop_share"`            // the share of the time in which the VM was paused, 0 to 1
	WaitShare   float64            `json:"wait_share"`            // of the time in which output waited for a checkpoint to be requested, 0 to 1
	AheadShare  float64            `json:"ahead_share,omitempty"` // of the rest, in which the VM ran and its output waited for the secondary to load one
	DelayP50US  float64            `json:"delay_p50_us"`
	DelayP99US  float64            `json:"delay_p99_us"`
	// RecentSeconds is the latest part of Hours that Wire is of, and with --since the delays too.
	RecentSeconds float64 `json:"recent_seconds"`
	Wire          float64 `json:"wire"`      // between the hosts, bytes per second
	WirePeak      float64 `json:"wire_peak"` // in the busiest interval
	Memory        uint64  `json:"secondary_memory,omitempty"`
	Emulated      bool    `json:"emulated,omitempty"`
	Fit           string  `json:"fit"` // good, fair or poor

	LongestPauseMS float64 `json:"longest_pause_ms"`
	MaxPauseMS     float64 `json:"max_pause_ms,omitempty"` // checkpoint.max_pause
	// SlowedSeconds is for how long the VM changed memory so fast that this bound slowed it, and
	// SlowedShare by how much, 0 to 1.
	SlowedSeconds float64 `json:"slowed_seconds,omitempty"`
	SlowedShare   float64 `json:"slowed_share,omitempty"`
	// Missed is how many pauses were longer than the bound. MissedAdvice names the cause of the
	// longest, and what would help.
	Missed       int    `json:"missed,omitempty"`
	MissedAdvice string `json:"missed_advice,omitempty"`

	delayEstimated bool // from the intervals; else it is the status's, of all packets since colod started
}

// Bounds of what is called good and fair: the share of time in which the VM is paused or its
// output waits, and the delay of most answers.
const (
	goodShare, fairShare   = 0.01, 0.10
	goodDelayUS, fairDelay = 5_000, 50_000
)

// costOf adds up checkpoints and intervals of a primary from a time on, which may be zero, until
// now.
func costOf(records []api.CheckpointRecord, points []api.Point, st *api.PairStatus, from, now time.Time) *protectionCost {
	c := &protectionCost{Checkpoints: map[string]float64{}, DelayP50US: st.HoldUS.P50, DelayP99US: st.HoldUS.P99}
	if len(records) == 0 {
		return nil
	}
	var back report.SetBack
	watched := now.Sub(records[0].Time)
	for i, r := range records {
		if back.Next(r.Time); i > 0 && slices.Contains(r.Reasons, "arming") { // the VM was off or unprotected before
			watched -= max(r.Time.Sub(records[i-1].Time), 0)
		}
	}
	back.Next(now)
	watched += back.By
	if st.Protected() { // perhaps without a checkpoint for a while; the status gives times by the present clock
		begin := st.Since
		if begin.Before(from) {
			begin = from
		}
		watched = max(watched, now.Sub(begin))
	}
	c.Hours = max(watched, time.Millisecond).Hours()
	stop, wait, ahead := 0.0, 0.0, 0.0
	for i, r := range records {
		ahead += r.AheadMS
		if i > 0 { // output that has waited since the checkpoint before counts once
			last := &records[i-1]
			gap := r.Time.Sub(last.Time).Seconds()*1000 - health.MeasurePause(last)
			ahead -= min(max(r.BufferMS-gap, 0), last.AheadMS)
		}
		stop += r.StopMS
		wait += r.BufferMS
		for _, why := range r.Reasons {
			c.Checkpoints[why] += 1 / c.Hours
		}
	}
	c.addPauses(records, st.Checkpoints.MaxPauseMS)
	c.All = float64(len(records)) / c.Hours
	c.StopShare = min(stop/1000/3600/c.Hours, 1)
	c.WaitShare = min(wait/1000/3600/c.Hours, 1-c.StopShare)
	c.AheadShare = min(ahead/1000/3600/c.Hours, 1-c.StopShare-c.WaitShare)
	c.addIntervals(points, from, now)
	if vm := st.VM; vm != nil {
		c.Emulated = vm.Accel == "tcg"
		if vm.Memory > 0 {
			c.Memory = placement.SecondaryMemory(vm.Memory)
		}
	}
	delayUS := c.DelayP50US
	if c.RecentSeconds < min(report.RateAfter.Seconds(), c.Hours*3600/2) {
		delayUS = 0 // soon after a restart, colod knows only the delays of the VM's boot
	}
	switch {
	case c.StopShare+c.WaitShare+c.AheadShare <= goodShare && delayUS <= goodDelayUS:
		c.Fit = "good"
	case c.StopShare+c.WaitShare+c.AheadShare <= fairShare && delayUS <= fairDelay:
		c.Fit = "fair"
	default:
		c.Fit = "poor"
	}
	return c
}

// addIntervals takes the traffic between the hosts from the intervals that end after from. If from
// is set, it takes the delays from them too, because the status has only those since colod started.
func (c *protectionCost) addIntervals(points []api.Point, from, now time.Time) {
	points = slices.DeleteFunc(slices.Clone(points), func(p api.Point) bool {
		return p.Time.Before(from) || p.Role != "speaker" || p.State != "protected" && p.State != "checkpointing"
	})
	for _, p := range points {
		wire := p.LinkIn + p.LinkOut + p.StateRate
		c.Wire += wire / float64(len(points))
		c.WirePeak = max(c.WirePeak, wire)
	}
	if len(points) > 0 {
		c.RecentSeconds = min(max(now.Sub(points[0].Time).Seconds(), 0), c.Hours*3600)
	}
	if c.delayEstimated = !from.IsZero(); c.delayEstimated {
		c.DelayP50US, c.DelayP99US = estimateDelay(points, 0.5), estimateDelay(points, 0.99)
	}
}

// estimateDelay estimates a quantile of the delay of all packets, in microseconds. An interval has
// only two quantiles: its 99th percentile stands for the slowest 2 % of its packets, its median for
// the rest.
func estimateDelay(points []api.Point, quantile float64) float64 {
	type part struct{ us, packets float64 }
	var parts []part
	packets := 0.0
	for _, p := range points {
		if p.Frames > 0 {
			parts = append(parts, part{p.DelayP50, 0.98 * p.Frames}, part{p.DelayP99, 0.02 * p.Frames})
			packets += p.Frames
		}
	}
	slices.SortFunc(parts, func(a, b part) int { return cmp.Compare(a.us, b.us) })
	left := quantile * packets
	for _, p := range parts {
		if left -= p.packets; left <= 0 {
			return p.us
		}
	}
	return 0
}

// addPauses finds the longest pause, those beyond the bound, and how much the bound has slowed the
// VM.
func (c *protectionCost) addPauses(records []api.CheckpointRecord, maxPauseMS float64) {
	c.MaxPauseMS = maxPauseMS
	misses := health.FindPauseMisses(records, maxPauseMS)
	c.Missed, c.MissedAdvice = misses.Count, misses.Advice
	pausedMS := 0.0
	for i, r := range records {
		c.LongestPauseMS = max(c.LongestPauseMS, health.MeasurePause(&r))
		// Only a checkpoint of the same run of colod tells when the interval began.
		if health.IsSlowed(r) && i > 0 && records[i-1].N+1 == r.N && r.Time.After(records[i-1].Time) {
			c.SlowedSeconds += r.Time.Sub(records[i-1].Time).Seconds()
			pausedMS += records[i-1].StopMS
		}
	}
	if c.SlowedSeconds > 0 {
		c.SlowedShare = min(pausedMS/1000/c.SlowedSeconds, 1)
	}
}

// protectionCost asks the hosts what the VM has cost since then; nil without a checkpoint.
func (c *cli) protectionCost(ctx context.Context, name, since string, from time.Time) (*protectionCost, error) {
	status, err := c.fetchStatus(ctx, []string{name})
	if err != nil {
		return nil, err
	}
	st := &status.Pairs[0]
	records, from, err := fetchCheckpoints(ctx, c, st, since, from)
	if err != nil {
		return nil, client.MarkUnreachable(err)
	}
	series, err := c.client().Series(ctx, name, 0)
	if err != nil {
		return nil, client.MarkUnreachable(err)
	}
	for _, host := range listHosts(st)[1:] {
		if more, err := c.daemon().FetchSeries(ctx, name, host, 0); err == nil {
			series.Points = append(series.Points, more.Points...)
			slices.SortStableFunc(series.Points, func(a, b api.Point) int { return a.Time.Compare(b.Time) })
		}
	}
	if vm, err := c.fetchOverview(ctx, name); err == nil { // only the primary's host knows the delays
		st = &vm.Status
	}
	return costOf(records, series.Points, st, from, time.Now()), nil
}

// judge returns the cost in one sentence, or "" if it is not known.
func (c *protectionCost) judge(vm string) string {
	if c == nil {
		return ""
	}
	return fmt.Sprintf("Protection costs %s %s: in the last %s of protection it was paused for %s %% of the time, and its clients waited for another %s %%.", vm,
		map[string]string{"good": "little", "fair": "some speed", "poor": "much"}[c.Fit], time.Duration(c.Hours*float64(time.Hour)).Round(time.Second),
		percentOf(c.StopShare), percentOf(c.WaitShare+c.AheadShare))
}

func (c *protectionCost) write(w io.Writer) {
	fmt.Fprintf(w, "what protection costs, by the last %s\n", (time.Duration(c.Hours * float64(time.Hour))).Round(time.Second))
	line := func(name, format string, args ...any) {
		fmt.Fprintf(w, "  %-12s %s\n", name, fmt.Sprintf(format, args...))
	}
	recent := ""
	if c.RecentSeconds > 0 && c.RecentSeconds < 0.9*c.Hours*3600 {
		recent = fmt.Sprintf(" (in the last %s only)", time.Duration(c.RecentSeconds)*time.Second)
	}
	bound, delayTime := "at most", " (since colod started)"
	if c.delayEstimated {
		bound, delayTime = "about", recent
	}
	line("fit", "%s: the VM is paused for %s %% of the time, its output waits for a checkpoint for %s %%, and half of its packets wait for %s %.1f ms",
		c.Fit, percentOf(c.StopShare), percentOf(c.WaitShare+c.AheadShare), bound, c.DelayP50US/1000)
	if c.Hours < report.RateAfter.Hours() {
		line("checkpoints", "%.0f in this time (%s); after %.0f minutes of load this is a rate per hour", c.All*c.Hours, scaled(c.Checkpoints, c.Hours), report.RateAfter.Minutes())
	} else {
		line("checkpoints", "%.0f per hour (%s)", c.All, scaled(c.Checkpoints, 1))
	}
	if c.SlowedSeconds > 0 {
		line("slowed", "by %.0f %% for %.0f s, in which the VM changed memory fast; the longest pause was %.0f ms, and checkpoint.max_pause is %.0f ms",
			100*c.SlowedShare, c.SlowedSeconds, c.LongestPauseMS, c.MaxPauseMS)
	}
	if c.Missed > 0 {
		line("long pauses", "%d took longer than checkpoint.max_pause (%s ms), up to %.0f ms. %s", c.Missed, figure(c.MaxPauseMS), math.Ceil(c.LongestPauseMS), c.MissedAdvice)
	}
	line("added delay", "%.1f ms for half of the VM's packets, %.1f ms for 1 in 100%s", c.DelayP50US/1000, c.DelayP99US/1000, delayTime)
	line("wire", "%s/s between the hosts, %s/s at the busiest moment%s", usertext.FormatSize(uint64(c.Wire)), usertext.FormatSize(uint64(c.WirePeak)), recent)
	if c.Memory > 0 {
		line("memory", "%d MiB on each of the two hosts", c.Memory>>20)
	}
	if c.Emulated {
		line("note", "this VM runs without KVM. With KVM, delays are shorter, but a faster VM changes more memory, so its pauses can be longer")
	}
}

// percentOf writes a share in percent with two digits, and without an exponent.
func percentOf(share float64) string {
	if share >= 0.1 || share < 1e-6 {
		return fmt.Sprintf("%.0f", 100*share)
	}
	return fmt.Sprintf("%.2g", 100*share)
}

// scaled are the counts in some hours, from those per hour.
func scaled(perHour map[string]float64, hours float64) string {
	rounded := map[string]uint64{}
	for k, v := range perHour {
		rounded[k] = uint64(v*hours + 0.5)
	}
	return display.FormatCounts(rounded)
}

// summary is the answer of report summary.
type summary struct {
	*report.Summary
	Protection *protectionCost `json:"protection,omitempty"`
}
