package checkpoint

import (
	"context"
	"path/filepath"
	"strings"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/internal/lab"
	"colod/internal/lab/workload/guest"
	"colod/internal/lab/workload/image"
	"colod/qmp"
)

// Loads is registered in bench/cmd/bench.
var Loads = rig.Benchmark{
	Name: "checkpoint-loads", What: "stop time of checkpoints of a busy guest, at 1 and 10 Gbit/s", Peer: "QEMU's own TCP channel",
	Cases: func() []string { return caseNames(busy()) },
	Run:   runLoads,
}

// busyCase is what the guest does, on a wire between the nodes.
type busyCase struct {
	work guest.Work
	wire string // as tc has it
}

func (c busyCase) String() string { return c.work.Name + "-" + c.wire }

func (c busyCase) title() string {
	return c.work.What + ", " + strings.TrimSuffix(c.wire, "gbit") + " Gbit/s"
}

func caseNames(all []busyCase) (names []string) {
	for _, c := range all {
		names = append(names, c.String())
	}
	return names
}

func busy() (all []busyCase) {
	for _, w := range guest.Works {
		for _, wire := range []string{"10gbit", slowest} {
			all = append(all, busyCase{w, wire})
		}
	}
	return all
}

const (
	slowest = "1gbit"
	running = 250 * time.Millisecond // from one checkpoint to the next request

	usualBound = 30 // of output's delay in epochs, ms
)

// overWire are the channels that are compared. The first is the reference.
var overWire = []channel{
	{name: ownTCP, tcp: true},
	{name: plain, relay: true},
	{name: differences, relay: true, pages: 64 << 10},
}

func runLoads(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	res := &report.Result{Name: "checkpoint-loads", Title: "Checkpoints of a busy guest", Rounds: o.RoundsOr(2, 1), How: howLoads, Limits: limits}
	var ratios []float64 // of stop times at 1 Gbit/s, colod's differences to QEMU's channel
	err := underLoads(ctx, o, res, busy(), overWire, true, func(c busyCase) {
		theirs, _ := res.Find(c.title(), ownTCP, stopMedian)
		ours, _ := res.Find(c.title(), differences, stopMedian)
		if c.wire == slowest {
			ratios = append(ratios, ours.Median/theirs.Median)
		}
		res.AtMost("stop time, "+c.title()+", "+differences+", of QEMU's own channel's", 1.1, ours.Median/theirs.Median, "times")
	})
	if len(ratios) > 1 {
		res.AtMost("stop time at 1 Gbit/s, median of the loads, "+differences+", of QEMU's own channel's", .2, report.Median(ratios), "times")
	}
	return []*report.Result{res}, err
}

// underLoads adds the cases to res, each with the channels in turns, and calls done after each.
// With rows, checkpoints on the slowest wire are also taken in a row.
func underLoads(ctx context.Context, o rig.Options, res *report.Result, cases []busyCase, channels []channel, rows bool, done func(busyCase)) error {
	var names []string
	for _, c := range channels {
		names = append(names, c.name)
	}
	many := 20
	if o.Quick {
		many = 3
	}
	return rig.Run(ctx, res.Name, o.Log, func(t *rig.TB) {
		t.Must(vmlab.Sweep(t.Context(), o.Log))
		l, err := vmlab.Up(t, lab.Options{Bare: true, Program: vmlab.Program(t), Progress: func(s string) { o.Log("lab: %s", s) }})
		t.Must(err)
		for n, c := range cases {
			if !o.Wants(c.String()) || o.Quick && n > 0 && o.Case == "" {
				continue
			}
			sh := report.NewSheet(c.title(), names...)
			t.Must(rig.Run(t.Context(), c.title(), o.Log, func(t *rig.TB) {
				vmlab.SlowWire(t, l, c.wire)
				h := newHost(t, l, "colod.work="+c.work.Name, guest.WorkBegins, func(cfg *qmp.VMConfig) { equip(t, cfg, c.work.Software, o.Log) })
				for round := range res.Rounds {
					for i := range channels {
						ch := channels[(i+round)%len(channels)]
						if o.Quick && ch.name == plain {
							continue // a quick run has 20 s
						}
						t.Must(rig.Run(t.Context(), ch.name, o.Log, func(t *rig.TB) {
							p := h.protect(t, ch)
							stops := measure(t, p, many, running, sh)
							if rows && c.wire == slowest {
								row(t, p, 2*many, usualBound, sh)
							}
							o.Log("%s: %s: round %d/%d %-18s stop p50 %6.2f p90 %6.2f ms", res.Name, c.title(), round+1, res.Rounds, ch.name, report.Median(stops), report.Percentile(stops, 90))
						}))
					}
				}
			}))
			res.Cases = append(res.Cases, sh.Case())
			done(c)
		}
	})
}

// equip gives a guest the software that its work needs, and memory for that.
func equip(t *rig.TB, cfg *qmp.VMConfig, software string, log func(string, ...any)) {
	if software == "" {
		return
	}
	initrd := filepath.Join(t.TempDir(), "initrd.img")
	t.Must(image.Builder{Progress: func(s string) { log("guest image: %s", s) }}.Extend(t.Context(), cfg.Initrd, software, initrd))
	cfg.Initrd, cfg.Memory = initrd, 2*memory
}

var howLoads = []string{
	"As in *Checkpoints by dirty memory*, with a guest that works without a pause, on a wire that carries 1 or 10 Gbit/s (tc's tbf). It runs for " + running.String() +
		" between two checkpoints.",
	"PostgreSQL serves pgbench with four clients and 200,000 accounts, with its files in memory. The C compiler is gcc -O2 on a library of 1,900 lines. " +
		"The guests of these two loads have 512 MiB.",
}
