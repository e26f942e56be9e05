// Package tally counts the checkpoints and divergences of a VM, and what they have cost, for the
// status and the metrics. It also counts the uses of tolerances, and measures the progress of long
// operations.
package tally

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"colod/compare"
	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/frame"
	"colod/internal/util/loghist"
	"colod/proxy"
	"colod/qmp/relay"
)

// A divergence is a difference between the output of the VM's two copies. A checkpoint holds the
// VM's output, and then releases the output that it "covers". The relay carries the checkpoint's
// state, which is memory and device data, to the secondary. A session is one period of protection
// with one secondary. phases.go has the records of the single checkpoints.

// Tally counts the checkpoints and divergences of one VM. Call Init first. It is safe for use by
// many goroutines.
type Tally struct {
	// IsRelaxed is asked at the beginning of each checkpoint; see api.CheckpointRecord.Relaxed.
	IsRelaxed func() bool

	mu sync.Mutex

	// Checkpoints since colod started, taken here as primary.
	count   uint64
	reasons map[string]uint64
	bytes   uint64
	pauses  [4096]time.Duration // how long the last checkpoints held output, a ring
	paused  int                 // how many were ever written
	longest time.Duration
	// since colod started: the VM's pauses, and the transfers of the state
	stop, transfer loghist.Hist
	cost           time.Duration // moving average of a checkpoint's time from begin to end
	meanHeld       time.Duration // the same up to the release
	records        records

	// The checkpoint under way.
	n       uint64
	now     []string // its reasons
	began   time.Time
	held    time.Duration // from then until the release; 0 before it
	stopAt  time.Time     // QEMU's clock
	resumeT time.Time     // of the last RESUME

	divergences uint64
	byReason    map[string]uint64
	last        *compare.Divergence
	lastID      uint32 // the newest divergence number in this session
}

// Init prepares a zero Tally for use.
func (s *Tally) Init() {
	s.reasons = map[string]uint64{}
	s.byReason = map[string]uint64{}
}

// Begin notes that checkpoint n was asked for now, for these reasons.
func (s *Tally) Begin(n uint64, reasons []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.n, s.now, s.began, s.held, s.stopAt = n, reasons, time.Now(), 0, time.Time{}
	s.records.begin()
	s.records.relaxed = s.IsRelaxed()
}

// Began is when the newest checkpoint was asked for.
func (s *Tally) Began() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.began
}

// MarkSlowed notes that the checkpoint under way is one of those that slow a VM which changes
// memory fast.
func (s *Tally) MarkSlowed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records.slowed = true
}

// Stopped notes when QEMU paused the VM for the checkpoint under way.
func (s *Tally) Stopped(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopAt = at
}

// Resumed notes when QEMU resumed the VM.
func (s *Tally) Resumed(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resumeT = at
}

// LastResume returns the time of the last call of Resumed, as QEMU reported it.
func (s *Tally) LastResume() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resumeT
}

// standstill is how long the checkpoint under way has paused the VM, by QEMU's clock; ok is false
// if that is not known. The caller holds the lock.
func (s *Tally) standstill() (d time.Duration, ok bool) {
	d = s.resumeT.Sub(s.stopAt)
	if s.stopAt.IsZero() || d < 0 {
		return 0, false
	}
	return d, true
}

// Done counts checkpoint n. cost is what a checkpoint costs on average at present: the time from
// its request until it is both released and loaded. took is the same time for this checkpoint
// alone. diverged reports whether a divergence had asked for it.
func (s *Tally) Done(n uint64) (cost, took time.Duration, diverged bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n != s.n {
		return s.cost, s.cost, false
	}
	s.count++
	for _, r := range s.now {
		s.reasons[r]++
		diverged = diverged || !pair.Planned(r)
	}
	if stop, ok := s.standstill(); ok {
		s.stop.Add(stop)
	}
	// Output is held from the request on, so that is the pause which a client notices.
	took = time.Since(s.began)
	held := cmp.Or(s.held, took)
	s.pauses[s.paused%len(s.pauses)] = held
	s.paused++
	s.longest = max(s.longest, held)
	s.records.add(n, s.now, s.began, s.stopAt, s.resumeT, held)
	s.cost, s.meanHeld = cmp.Or(s.cost, took), cmp.Or(s.meanHeld, held)
	s.meanHeld += (held - s.meanHeld) / 8
	s.cost += (took - s.cost) / 8
	return s.cost, took, diverged
}

// Relayed counts a checkpoint's bytes, on the relay's goroutine.
func (s *Tally) Relayed(c relay.Checkpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += c.Bytes
	s.transfer.Add(c.Transfer)
	s.records.state = c
}

// Covered notes what output a checkpoint has released, on the data path's thread.
func (s *Tally) Covered(c proxy.Covered) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.N == s.n {
		s.records.covered, s.held = c, time.Since(s.began)
	}
}

// Session notes that a new session has begun, whose engine numbers its divergences from the start
// again.
func (s *Tally) Session() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastID = 0
}

// Diverged counts a divergence, on the data path's thread. It reports whether the divergence is
// new, because its exact position is reported later under the same number.
func (s *Tally) Diverged(v compare.Divergence) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = &v
	if v.ID <= s.lastID {
		return false
	}
	s.lastID = v.ID
	s.divergences++
	s.byReason[v.Reason.String()]++
	return true
}

// Silences returns how many checkpoints were taken because the secondary did not send what the
// primary sent.
func (s *Tally) Silences() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reasons[compare.ReasonSilenceSecondary.String()]
}

// Fill writes the counters into a status.
func (s *Tally) Fill(st *api.PairStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st.Checkpoints.Count = s.count
	st.Checkpoints.Reasons = maps.Clone(s.reasons)
	st.Checkpoints.Bytes = s.bytes
	st.Checkpoints.CostMS = MS(s.meanHeld)
	st.Checkpoints.PhasesMS = s.records.status()
	if all, _ := s.records.after(s.records.n - 1); len(all) > 0 {
		st.Checkpoints.Last, st.Checkpoints.StopMS = &all[0], new(readQuantiles(&s.stop))
	}
	all := slices.Clone(s.pauses[:min(s.paused, len(s.pauses))])
	slices.Sort(all)
	st.Checkpoints.PauseMS = api.Quantiles{P50: MS(quantile(all, 0.5)), P99: MS(quantile(all, 0.99)), Max: MS(s.longest)}
	st.Divergences.Count = s.divergences
	st.Divergences.ByReason = maps.Clone(s.byReason)
	if s.last != nil {
		st.Divergences.Last = describeDivergence(s.last)
	}
}

// Spent returns how long the checkpoint under way has paused the VM and has held output until now.
// state is all the state that was sent since colod started, in bytes.
func (s *Tally) Spent() (stop, took time.Duration, state uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stop, _ = s.standstill()
	return stop, cmp.Or(s.held, time.Since(s.began)), s.bytes
}

// Hists are the distributions since colod started.
type Hists struct {
	Stop, Transfer, Delay loghist.Hist
	Phases                [Phases]loghist.Hist
}

// Hists returns a copy of the distributions.
func (s *Tally) Hists() Hists {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Hists{Stop: s.stop, Transfer: s.transfer, Delay: s.records.All, Phases: s.records.hist}
}

// CheckpointsAfter are the records from number from on, as far as they are in memory, and the next
// one's number.
func (s *Tally) CheckpointsAfter(from int) ([]api.CheckpointRecord, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records.after(from)
}

// LastState is how many bytes of state the newest checkpoint has carried.
func (s *Tally) LastState() uint64 { return s.LastRecord().Bytes }

// LastRecord returns the record of the newest checkpoint; empty before the first.
func (s *Tally) LastRecord() api.CheckpointRecord {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.records.n == 0 {
		return api.CheckpointRecord{}
	}
	return s.records.last[(s.records.n-1)%len(s.records.last)]
}

// quantile is the nearest-rank quantile of sorted values.
func quantile(sorted []time.Duration, q float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[min(int(q*float64(len(sorted))), len(sorted)-1)]
}

// MS returns d in milliseconds, to the microsecond.
func MS(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// US returns d in microseconds.
func US(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }

func describeDivergence(v *compare.Divergence) *api.DivergenceInfo {
	return &api.DivergenceInfo{
		Reason: v.Reason.String(), Flow: FlowName(&v.Key), Epoch: v.Epoch, Exact: v.Exact,
		Position: v.Position, FrameOffset: v.FrameOffset,
		Primary: hex.EncodeToString(v.Primary), Secondary: hex.EncodeToString(v.Secondary), Detail: v.Detail,
	}
}

// FlowName is a flow as a person reads it, from the VM's side.
func FlowName(k *frame.FlowKey) string {
	if *k == (frame.FlowKey{}) {
		return ""
	}
	vm, peer := netip.AddrFrom16(k.Guest).Unmap(), netip.AddrFrom16(k.Peer).Unmap()
	name := fmt.Sprint(k.Kind)
	if k.GuestPort|k.PeerPort != 0 {
		return fmt.Sprintf("%s %s -> %s", name, netip.AddrPortFrom(vm, k.GuestPort), netip.AddrPortFrom(peer, k.PeerPort))
	}
	return fmt.Sprintf("%s %s -> %s", name, vm, peer)
}
