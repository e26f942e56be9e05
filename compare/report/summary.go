package report

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/compare"
)

// This file adds up the reports of divergences by cause and by service, which is the port on which
// they occurred. suggest.go adds the proposed tolerances, and text.go and html.go print the result.

// Summary says what divergences cost a VM.
type Summary struct {
	Version int       `json:"version"`
	VM      string    `json:"pair,omitempty"`
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
	Hours   float64   `json:"hours"`
	Reports int       `json:"reports"`
	// LeftOut counts the divergences without a report, by the reason for that.
	LeftOut     map[string]uint64 `json:"left_out"`
	Total       Cost              `json:"total"`
	Causes      []CauseCost       `json:"causes"` // by pauses plus waiting, the dearest first
	Rules       []RuleDoubt       `json:"rules"`  // tolerances after whose use the copies diverged
	Suggestions []Suggestion      `json:"suggestions"`
	// Verdict says what protection costs in all, and Gaps which hosts' reports are missing. The
	// reports alone show neither.
	Verdict string   `json:"verdict,omitempty"`
	Gaps    []string `json:"gaps,omitempty"`

	overstated bool // what all suggestions save together is only an upper limit; see drifts
}

// Cost is a sum over divergences; the cost of a checkpoint is shared by those that it healed.
// WaitMS is the time in which output waited before a checkpoint was requested. Time in which
// several divergences waited counts once in each Cost, so the causes can add up to more than the
// total.
type Cost struct {
	Count       int     `json:"count"`
	Checkpoints float64 `json:"checkpoints"`
	StopMS      float64 `json:"stop_ms"`
	WaitMS      float64 `json:"wait_ms"`
	CostMS      float64 `json:"cost_ms"`
	Bytes       float64 `json:"bytes"`
	PerHour     Rate    `json:"per_hour"`

	waitFrom, waitTo time.Time // the latest stretch of waiting that WaitMS has
	incidents        int       // the part of Count that is incidental; see incidentFinder
	servingMS        float64   // the part of lostMS that the others have cost
}

// Rate is a cost in an hour.
type Rate struct {
	Count  float64 `json:"count"`
	StopMS float64 `json:"stop_ms"`
	WaitMS float64 `json:"wait_ms"`
	Bytes  float64 `json:"bytes"`
}

// CauseCost is the cost of one cause in one service.
type CauseCost struct {
	Cause      Cause    `json:"cause"`
	Cost       Cost     `json:"cost"`
	Flows      []string `json:"flows"` // the service; or at most five ports that change with each connection
	Sample     uint64   `json:"sample"`
	SampleHost string   `json:"sample_host,omitempty"`
	Requests   []string `json:"requests,omitempty"` // that led to it, likewise
	// Hindered counts those whose response has another difference that no tolerance hides. Obstacle
	// names the last one.
	Hindered int    `json:"hindered,omitempty"`
	Obstacle string `json:"obstacle,omitempty"`

	key     causeKey
	example *Report
	rest    Cost // of those for which no saving is promised
	// unproposed counts those that have bytes, but no rule.
	unproposed int
}

// describePlace names the service, after the commonest requests up to a limit.
func (c *CauseCost) describePlace(limit int) string {
	place := strings.Join(c.Flows, ", ")
	if min(len(c.Requests), limit) > 0 {
		place = strings.Join(clean(c.Requests[:min(len(c.Requests), limit)], 80), ", ") + " on " + place
	}
	return Clean(place, maxText)
}

// listCommonest returns at most five keys.
func listCommonest(counts map[string]int) []string {
	keys := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
	return keys[:min(len(keys), 5)]
}

// RuleDoubt is a tolerance that may hide more than it should.
type RuleDoubt struct {
	Rule     string `json:"rule"`
	Followed int    `json:"followed"` // divergences in connections in which it had hidden something
	Sample   uint64 `json:"sample"`
}

// RateAfter is how long a VM must have been watched before people read a rate per hour: a burst of
// a second says nothing about an hour.
const RateAfter = 10 * time.Minute

// Summarize adds up reports, which are in order of time, and keeps one of each cause in each
// service. from and to bound the time that they cover; zero values mean the first and the last
// report.
func Summarize(all iter.Seq[*Report], from, to time.Time) *Summary {
	s := &Summary{Version: Version, From: from, To: to, LeftOut: map[string]uint64{}, Causes: []CauseCost{}, Rules: []RuleDoubt{}}
	type group struct {
		CauseCost
		flows, requests map[string]int
	}
	groups := map[causeKey]*group{}
	rules, byService := map[string]*RuleDoubt{}, map[string]int{}
	suggestions, drifting := suggester{}, drifts{}
	var back SetBack
	var incidents incidentFinder
	end := to
	for r := range all {
		back.Next(r.Time)
		if to.IsZero() {
			end = r.Time
		}
		s.Reports++
		s.VM = r.Pair
		if s.From.IsZero() {
			s.From = r.Time
		}
		if to.IsZero() && r.Time.After(s.To) {
			s.To = r.Time
		}
		for k, n := range r.LeftOut {
			s.LeftOut[k] += n
		}
		r.Reconsider()
		r.isIncidental = incidents.isIncidental(r)
		key := r.causeKey()
		g := groups[key]
		if g == nil {
			g = &group{CauseCost{Cause: r.Cause, key: key}, map[string]int{}, map[string]int{}}
			groups[key] = g
		}
		g.Cause.Sure = g.Cause.Sure && r.Cause.Sure
		g.Cost.add(r)
		s.Total.add(r)
		m := r.Remedy
		if m == nil {
			m = guessRemedy(r)
		}
		suggestions.add(r, m)
		drifting.add(r, m)
		if g.example == nil || r.rateAsExample() >= g.example.rateAsExample() {
			g.Sample, g.SampleHost, g.example = r.Number, r.Node, r
		}
		if r.Request != "" {
			g.requests[r.showRequest()]++
		}
		if !m.Whole {
			g.rest.add(r)
		}
		if len(m.Rules) == 0 && r.Bytes != nil {
			g.unproposed++
		}
		if m.Obstacle != "" {
			g.Hindered, g.Obstacle = g.Hindered+1, m.Obstacle
		}
		g.flows[r.Flow.where()]++
		byService[key.service]++
		if r.mayFollowRule() {
			d := rules[r.Rule]
			if d == nil {
				d = &RuleDoubt{Rule: r.Rule}
				rules[r.Rule] = d
			}
			d.Followed++
			d.Sample = r.Number
		}
	}
	// The first report's waiting and the last one's pause lie outside of their times.
	s.Hours = max((end.Sub(s.From) + back.By).Hours(), s.Total.lostMS()/3600e3)
	s.Total.rate(s.Hours)
	promised := drifting.indexPromises()
	s.Suggestions = suggestions.list(s.VM, s.Hours, promised)
	for i := range s.Suggestions {
		g := &s.Suggestions[i]
		g.inService = byService[g.cause.service]
	}
	s.overstated = promised.overstates(slices.Collect(maps.Keys(suggestions)), s.countSaved())
	for _, g := range groups {
		g.Cost.rate(s.Hours)
		g.Flows, g.Requests = listCommonest(g.flows), listCommonest(g.requests)
		s.Causes = append(s.Causes, g.CauseCost)
	}
	slices.SortFunc(s.Causes, func(a, b CauseCost) int {
		return cmp.Or(cmp.Compare(b.Cost.lostMS(), a.Cost.lostMS()), b.Cost.Count-a.Cost.Count, cmp.Compare(a.Cause.Kind, b.Cause.Kind),
			cmp.Compare(a.Cause.Field, b.Cause.Field), cmp.Compare(a.Cause.Encoding, b.Cause.Encoding), cmp.Compare(a.key.service, b.key.service))
	})
	for _, d := range rules {
		s.Rules = append(s.Rules, *d)
	}
	slices.SortFunc(s.Rules, func(a, b RuleDoubt) int { return cmp.Or(b.Followed-a.Followed, cmp.Compare(a.Rule, b.Rule)) })
	return s
}

// rateAsExample prefers a report with bytes, and then one from the VM's service.
func (r *Report) rateAsExample() (rating int) {
	if r.Bytes != nil {
		rating += 2
	}
	if !r.isIncidental {
		rating++
	}
	return rating
}

// orderShare is the share of the divergences that come from another order of the same requests, as
// far as it can be seen.
func (s *Summary) orderShare() float64 {
	n := 0
	for _, c := range s.Causes {
		if c.Cause.Kind == KindOrder || c.Cause.Field == NeighbouringNumbers {
			n += c.Cost.Count
		}
	}
	return float64(n) / float64(max(s.Total.Count, 1))
}

// causeKey is what reports of one cause in one service have in common.
type causeKey struct{ service, kind, field, encoding string }

// causeKey takes the high ports of reports without bytes for one service. Passive FTP and RTP use
// another port for each connection, which would split one cause into thousands.
func (r *Report) causeKey() causeKey {
	f := &r.Flow
	service := f.where()
	if r.Bytes == nil && f.Service == "" && min(f.GuestPort, f.PeerPort) >= ephemeral {
		service = f.Kind
	}
	return causeKey{service, r.Cause.Kind, r.Cause.Field, r.Cause.Encoding}
}

func (c *Cost) add(r *Report) {
	before := c.lostMS()
	c.Count++
	c.addWait(r)
	if p := r.Checkpoint; p != nil && p.SharedBy > 0 {
		part := 1 / float64(p.SharedBy)
		c.Checkpoints += part
		c.StopMS += p.StopMS * part
		c.CostMS += p.CostMS * part
		c.Bytes += float64(p.Bytes) * part
	}
	if r.isIncidental {
		c.incidents++
	} else {
		c.servingMS += c.lostMS() - before
	}
}

// addWait adds the part of r's waiting that is not counted yet. The reports of one checkpoint
// follow each other, and all of them waited until its request.
func (c *Cost) addWait(r *Report) {
	if r.Reason == compare.ReasonSilencePrimary.String() && r.Timing.HeldUS == 0 {
		return // the primary had no output
	}
	from, to := r.Time.Add(-time.Duration(r.Timing.HeldUS)*time.Microsecond), r.Time
	if r.Checkpoint != nil {
		to = to.Add(time.Duration(r.Checkpoint.DelayMS * float64(time.Millisecond)))
	}
	if from.After(c.waitTo) || to.Before(c.waitFrom) {
		c.waitFrom, c.waitTo = from, from
	}
	if from.Before(c.waitFrom) {
		c.WaitMS += millis(c.waitFrom.Sub(from))
		c.waitFrom = from
	}
	if to.After(c.waitTo) {
		c.WaitMS += millis(to.Sub(c.waitTo))
		c.waitTo = to
	}
}

// lostMS is the time in which clients got no response: a checkpoint and waiting for it are the same
// to them.
func (c *Cost) lostMS() float64 { return max(c.StopMS, c.CostMS) + c.WaitMS }

func (c *Cost) rate(hours float64) {
	if hours > 0 {
		c.PerHour = Rate{Count: float64(c.Count) / hours, StopMS: c.StopMS / hours, WaitMS: c.WaitMS / hours, Bytes: c.Bytes / hours}
	}
}

// hasRate reports whether the time behind PerHour is long enough to show it to people.
func (c *Cost) hasRate() bool {
	return c.PerHour.Count > 0 && float64(c.Count)/c.PerHour.Count >= RateAfter.Hours()
}

// where names the VM's service in a word or two.
func (f *Flow) where() string {
	port := f.GuestPort
	dir := ""
	if f.Outgoing {
		port, dir = f.PeerPort, "to "
	}
	switch {
	case f.Kind == "":
		return "-"
	case f.Kind != "tcp" && f.Kind != "udp":
		return f.Kind
	case f.Service != "":
		return dir + f.Service + " (" + f.Kind + " " + itoa(port) + ")"
	}
	return dir + f.Kind + " " + itoa(port)
}
