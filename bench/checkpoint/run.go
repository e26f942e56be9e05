// Package checkpoint measures checkpoints of a real guest by how much memory it has changed since
// the last one: how long the guest is paused, how long its state takes to the other node, and how
// many bytes that is. It compares colod's relay with QEMU's own channels.
package checkpoint

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/coordinator/mode"
	"colod/internal/lab"
	"colod/internal/lab/workload/guest"
)

// Benchmark is registered in bench/cmd/bench.
var Benchmark = rig.Benchmark{
	Name: "checkpoint", What: "stop and transfer time of checkpoints by dirty memory", Peer: "QEMU's own TCP and unix channels",
	Cases: func() []string {
		var names []string
		for _, d := range dirties {
			names = append(names, d.short())
		}
		return names
	},
	Run: run,
}

// dirty is a case: memory that changes, how long the guest runs between two checkpoints, and how
// many are taken a round.
type dirty struct {
	mib         int
	gap         time.Duration // longer than a pass of the guest over that memory
	full, quick int
	slow        bool // the nodes' wire carries 1 Gbit/s
}

var dirties = []dirty{
	{0, 30 * time.Millisecond, 100, 15, false},
	{10, 150 * time.Millisecond, 30, 5, false},
	{100, 600 * time.Millisecond, 12, 4, false},
	{10, 250 * time.Millisecond, 20, 5, true},
}

func (d dirty) short() string {
	if d.slow {
		return fmt.Sprintf("%d-1gbit", d.mib)
	}
	return strconv.Itoa(d.mib)
}

const (
	stopMedian = "stop time, median"
	transfer   = "transfer, median"
	stateBytes = "state, median"
)

func (d dirty) String() string {
	switch {
	case d.mib == 0:
		return "idle guest"
	case d.slow:
		return fmt.Sprintf("%d MiB changing, 1 Gbit/s", d.mib)
	}
	return fmt.Sprintf("%d MiB changing", d.mib)
}

func run(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	rounds := o.RoundsOr(2, 1)
	res := &report.Result{Name: "checkpoint", Title: "Checkpoints by dirty memory", Rounds: rounds, How: how, Limits: limits}
	names := make([]string, len(channels))
	for i, c := range channels {
		names[i] = c.name
	}
	idle := map[string][]float64{}
	var done []dirty
	err := rig.Run(ctx, "checkpoint", o.Log, func(t *rig.TB) {
		t.Must(vmlab.Sweep(t.Context(), o.Log))
		l, err := vmlab.Up(t, lab.Options{Bare: true, Program: vmlab.Program(t), Progress: func(s string) { o.Log("lab: %s", s) }})
		t.Must(err)
		for _, d := range dirties {
			if !o.Wants(d.short()) {
				continue
			}
			sh := report.NewSheet(d.String(), names...)
			t.Must(rig.Run(t.Context(), d.String(), o.Log, func(t *rig.TB) {
				if d.slow {
					vmlab.SlowWire(t, l, "1gbit")
				}
				args, ready := "colod.dirty="+strconv.Itoa(d.mib), guest.DirtyReady
				if d.mib == 0 {
					args, ready = "", guest.Ready
				}
				h := newHost(t, l, args, ready)
				o.Log("checkpoint: %s: the guest runs", d.String())
				many := d.full
				if o.Quick {
					many = d.quick
				}
				for round := range rounds {
					for i := range channels {
						ch := channels[(i+round)%len(channels)]
						if d.slow && !ch.tcp && !ch.relay || ch.several > 0 && !h.hasSeveral() {
							continue // it does not use the wire, or is not there
						}
						t.Must(rig.Run(t.Context(), ch.name, o.Log, func(t *rig.TB) {
							p := h.protect(t, ch)
							stops := measure(t, p, many, d.gap, sh)
							if d.mib == 0 {
								idle[ch.name] = append(idle[ch.name], stops...)
								row(t, p, 2*many, tightBound, sh)
							}
							o.Log("checkpoint: %-16s round %d/%d %-18s stop p50 %6.2f p90 %6.2f ms (protected in %s)", d.String(), round+1, rounds, ch.name,
								report.Median(stops), report.Percentile(stops, 90), p.began.Round(time.Millisecond))
						}))
					}
				}
				if said := h.console(); bytes.Contains(said, []byte(guest.DirtyWrong)) {
					t.Fatalf("the guest found wrong memory: %s", said)
				}
			}))
			res.Cases = append(res.Cases, sh.Case())
			done = append(done, d)
		}
	})
	if err != nil {
		return nil, err
	}
	conclude(res, done, idle)
	return []*report.Result{res}, nil
}

// measure takes many checkpoints and returns the stop times in ms.
func measure(t *rig.TB, p *protection, many int, gap time.Duration, sh *report.Sheet) []float64 {
	var stop, ask, send, load, size, wire []float64
	inMS := func(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
	const warm = 3 // the first ones carry what changed in the first copy
	for i := range warm + many {
		select {
		case <-time.After(gap):
		case <-t.Context().Done():
			t.Fatalf("%v", t.Context().Err())
		}
		s, err := p.checkpoint(t.Context())
		t.Must(err)
		if i < warm {
			continue
		}
		stop = append(stop, inMS(s.Pause()))
		ask = append(ask, inMS(s.Stopped.Sub(s.Triggered)))
		if p.ch.relay {
			send, load, size = append(send, inMS(s.relay.Transfer)), append(load, inMS(s.relay.Load)), append(size, float64(s.relay.Bytes)/(1<<20))
			wire = append(wire, float64(s.relay.Wire)/(1<<20))
		}
	}
	name := p.ch.name
	sh.Add(name, stopMedian, "ms", "less", report.Median(stop))
	sh.Add(name, "stop time, p90", "ms", "less", report.Percentile(stop, 90))
	sh.Add(name, "stop time, shortest", "ms", "less", report.Percentile(stop, 0))
	sh.Add(name, "stop time, longest", "ms", "less", report.Percentile(stop, 100))
	sh.Add(name, "from the trigger to the stop, median", "ms", "less", report.Median(ask))
	if p.ch.relay {
		sh.Add(name, transfer, "ms", "less", report.Median(send))
		sh.Add(name, "load, median", "ms", "less", report.Median(load))
		sh.Add(name, stateBytes, "MiB", "less", report.Median(size))
		if p.ch.pages > 0 {
			sh.Add(name, "on the wire, median", "MiB", "less", report.Median(wire))
		}
	}
	return stop
}

// row takes many checkpoints one right behind the other, as epochs with a tight latency bound (ms)
// do. What the guest says just after one waits until the end of the next.
func row(t *rig.TB, p *protection, many int, bound float64, sh *report.Sheet) {
	var periods []float64
	var before time.Time
	late := 0
	for range many {
		time.Sleep(mode.MinBoundInterval)
		s, err := p.checkpoint(t.Context())
		t.Must(err)
		if !before.IsZero() {
			ms := float64(s.Resumed.Sub(before)) / float64(time.Millisecond)
			periods = append(periods, ms)
			if ms > bound {
				late++
			}
		}
		before = s.Resumed
	}
	name := p.ch.name
	sh.Add(name, "in a row, "+mode.MinBoundInterval.String()+" apart: from one to the next, median", "ms", "less", report.Median(periods))
	sh.Add(name, fmt.Sprintf("in a row: longer than %.0f ms", bound), "%", "less", 100*float64(late)/float64(len(periods)))
}

// tightBound is the latency bound for checkpoints in a row, in ms.
const tightBound = 5
