package tally

import (
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/internal/util/loghist"
	"colod/proxy"
	"colod/qmp/relay"
)

// A checkpoint's time runs from the arrival of the oldest output that it covers to the release of
// that output. It is divided into phases that follow each other without a gap:
//
//	buffer    output waited before the checkpoint was asked for
//	request   from there until the VM is paused: output is held, and QEMU is asked
//	transfer  until the secondary has confirmed that it has all of the state
//	load      until the VM runs again, if it waits for the secondary to load the state
//	release   until the output has been sent
//
// So their sum is the wait of the oldest output, which is the longest that a client sees. The VM is
// paused during transfer and load, unless it runs ahead of the secondary. Then it resumes within
// the transfer.

// Phases is how many phases a checkpoint has.
const Phases = 5

// PhaseNames are the phases in their order, each beginning where the one before ends.
var PhaseNames = [Phases]string{"buffer", "request", "transfer", "load", "release"}

// phases are the lengths of one checkpoint's phases, in their order; see above.
type phases struct{ buffer, request, transfer, load, release time.Duration }

func (p phases) list() [Phases]time.Duration {
	return [...]time.Duration{p.buffer, p.request, p.transfer, p.load, p.release}
}

func (p phases) sum() (d time.Duration) {
	for _, x := range p.list() {
		d += x
	}
	return d
}

// cut computes the phases of a checkpoint that was asked for at began, and whose output was
// released took later. stopped and resumed are QEMU's timestamps. received is when the relay saw
// that the secondary has all of the state. A zero time is not known, and its phase is 0. longest is
// the wait of the oldest output. If the wall clock was set in between, time moves from one phase to
// another, but the sum stays and no phase is below 0.
func cut(began time.Time, stopped, received, resumed time.Time, took, longest time.Duration) phases {
	at := func(t time.Time, from time.Duration) time.Duration {
		if t.IsZero() {
			return from
		}
		// Round takes the monotonic clock off: QEMU's stamps have none.
		return min(max(t.Sub(began.Round(0)), from), took)
	}
	stop := at(stopped, 0)
	got := at(received.Round(0), stop)
	run := at(resumed, got)
	if received.IsZero() {
		got = run // the relay reported nothing, so the whole pause counts as transfer
	}
	return phases{buffer: max(longest-took, 0), request: stop, transfer: got - stop, load: run - got, release: took - run}
}

// records holds the last checkpoints, and the distributions of the phases since colod started.
type records struct {
	last [1024]api.CheckpointRecord // a ring
	n    int                        // how many were ever written
	hist [Phases]loghist.Hist
	All  loghist.Hist // of the sums

	// The fields below describe the checkpoint under way, as far as it was reported.
	state   relay.Checkpoint // the times and sizes of the VM's state on its way to the secondary
	covered proxy.Covered    // the held output that the checkpoint has released
	slowed  bool             // checkpoint.max_pause decided the interval before the checkpoint
	relaxed bool             // checkpoint.max_slowdown_percent made that interval longer
}

// begin forgets what was reported of the previous checkpoint.
func (r *records) begin() { r.state, r.covered, r.slowed = relay.Checkpoint{}, proxy.Covered{}, false }

// add writes the record of a checkpoint.
func (r *records) add(n uint64, reasons []string, began, stopped, resumed time.Time, took time.Duration) {
	var received time.Time
	if !r.state.Begin.IsZero() {
		received = r.state.Begin.Add(r.state.Stop + r.state.Transfer)
	}
	p := cut(began, stopped, received, resumed, took, r.covered.Longest)
	// stop is how long the VM was paused. ahead is how long the VM ran again before the secondary
	// had loaded the state. Neither is a phase, so they are not part of the sum.
	stop, ahead := p.transfer+p.load, time.Duration(0)
	if !received.IsZero() && !stopped.IsZero() && !resumed.Before(stopped) {
		// In a "level" checkpoint, both copies resume together, so the VM stays paused beyond the
		// release. The phases end with the release, so stop is extended to the end of the
		// secondary's load, but never beyond the VM's real pause.
		stop = min(max(stop, received.Add(r.state.Load).Sub(stopped)), resumed.Sub(stopped))
		ahead = max(received.Add(r.state.Load).Sub(began)-p.request-stop, 0)
	}
	for i, d := range p.list() {
		r.hist[i].Add(d)
	}
	r.All.Add(p.sum())
	r.last[r.n%len(r.last)] = api.CheckpointRecord{
		N: n, Time: began, Reasons: slices.Clone(reasons),
		BufferMS: fineMS(p.buffer), RequestMS: fineMS(p.request), TransferMS: fineMS(p.transfer), LoadMS: fineMS(p.load),
		ReleaseMS: fineMS(p.release), StopMS: fineMS(stop), AheadMS: fineMS(ahead), DelayMS: fineMS(p.sum()), LongestMS: fineMS(r.covered.Longest),
		Frames: r.covered.Frames, Output: r.covered.Bytes, Bytes: r.state.Bytes, WireBytes: r.state.Wire, EqualBytes: r.state.Equal,
		ZeroPages: r.state.Zeros, Slowed: r.slowed, Relaxed: r.relaxed,
	}
	r.n++
}

// after returns the records from number from on, oldest first, as far as they are kept, and the
// number of the next one.
func (r *records) after(from int) ([]api.CheckpointRecord, int) {
	from = max(from, r.n-len(r.last), 0)
	var out []api.CheckpointRecord
	for i := from; i < r.n; i++ {
		out = append(out, r.last[i%len(r.last)])
	}
	return out, r.n
}

// status are the phases' quantiles.
func (r *records) status() map[string]api.Quantiles {
	if r.n == 0 {
		return nil
	}
	out := map[string]api.Quantiles{"delay": readQuantiles(&r.All)}
	for i, name := range PhaseNames {
		out[name] = readQuantiles(&r.hist[i])
	}
	return out
}

func readQuantiles(h *loghist.Hist) api.Quantiles {
	return api.Quantiles{P50: MS(h.Quantile(0.5)), P99: MS(h.Quantile(0.99)), Max: MS(h.Max)}
}

// fineMS is d in milliseconds, to the nanosecond.
func fineMS(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
