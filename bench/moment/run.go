// Package moment measures what clients notice of the checkpoints that nobody asks for.
package moment

import (
	"context"
	"fmt"
	"slices"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/coordinator/api"
	"colod/internal/lab"
)

// Benchmark is this one.
var Benchmark = rig.Benchmark{
	Name: "background", What: "what clients notice of checkpoints that nobody asks for", Peer: "the same pair without them",
	Cases: func() []string { return names },
	Run: func(ctx context.Context, o rig.Options) ([]*report.Result, error) {
		r, err := run(ctx, o)
		return []*report.Result{r}, err
	},
}

// The systems are pairs in lockstep with different settings for checkpoints. The first is the
// reference.
const (
	without = "without"
	usual   = "usual"
	often   = "often"
)

var (
	names    = []string{without, usual, often}
	settings = map[string]string{without: "{idle_interval: 0s, dirty_limit: 0M, max_pause: 0s}", often: "{idle_interval: 1s}"}
)

const title = "4 clients, each with a request of 1 byte every 20 ms"

func run(ctx context.Context, o rig.Options) (*report.Result, error) {
	rounds, each := o.RoundsOr(3, 1), o.EachOr(30*time.Second, 2*time.Second)
	res := &report.Result{Name: "background", Title: "Clients during checkpoints in the background", Rounds: rounds, How: how, Limits: limits}
	sh := report.NewSheet(title, names...)
	err := rig.Run(ctx, res.Name, o.Log, func(t *rig.TB) {
		t.Must(vmlab.Sweep(ctx, o.Log))
		program := vmlab.Program(t)
		for round := range rounds {
			order := slices.Clone(names)
			if round%2 == 1 {
				slices.Reverse(order)
			}
			for _, name := range order {
				if !o.Wants(name) || o.Quick && name == usual { // which has a checkpoint in 10 s
					continue
				}
				t.Must(rig.Run(t.Context(), name, o.Log, func(t *rig.TB) {
					l, err := vmlab.Up(t, lab.Options{Program: program, Checkpoint: settings[name]})
					t.Must(err)
					_, err = ask(l, min(each, 2*time.Second)) // an emulated guest is slow while it translates code
					t.Must(err)
					began := time.Now()
					all, err := ask(l, each)
					t.Must(err)
					taken, err := background(t.Context(), l, began)
					t.Must(err)
					o.Log("%s: round %d/%d, %-7s %s", res.Name, round+1, rounds, name, add(sh, name, all, taken))
				}))
			}
		}
	})
	if err != nil {
		return nil, err
	}
	res.Cases = append(res.Cases, sh.Case())
	for _, name := range names[1:] {
		if f, ok := res.Find(title, name, "p99"); ok && f.RatioTo != "" {
			res.AtMost("client's p99 with checkpoints in the background, "+name+", of the same without them", 1.1, f.Ratio, "times")
		}
	}
	return res, nil
}

// background are the checkpoints since a time that nobody has asked for.
func background(ctx context.Context, l *lab.Lab, since time.Time) (all []api.CheckpointRecord, err error) {
	err = api.NewClient(l.Socket(lab.NodeA)).Checkpoints(ctx, "guest", since.Format(time.RFC3339Nano), func(c api.CheckpointRecord) error {
		if slices.Equal(c.Reasons, []string{"timer"}) {
			all = append(all, c)
		}
		return nil
	})
	return all, err
}

// add puts what clients saw in one round into the table, and says it in a line.
func add(sh *report.Sheet, name string, all []request, taken []api.CheckpointRecord) string {
	var took []float64
	for _, q := range all {
		took = append(took, float64(q.answered.Sub(q.due))/float64(time.Millisecond))
	}
	p50, p99 := report.Percentile(took, 50), report.Percentile(took, 99)
	sh.Add(name, "p50", "ms", "less", p50)
	sh.Add(name, "p99", "ms", "less", p99)
	sh.Add(name, "longest", "ms", "less", slices.Max(took))
	sh.Add(name, "checkpoints", "", "", float64(len(taken)))
	if len(taken) == 0 {
		return fmt.Sprintf("%d requests, p50 %.2f ms, p99 %.2f ms, no checkpoints", len(all), p50, p99)
	}
	met, waited := 0, 0
	var pauses, after []float64
	for _, c := range taken {
		pauses, after = append(pauses, end(c).Sub(c.Time).Seconds()*1e3), append(after, resumed(all, c).Seconds()*1e3)
		n := open(all, c)
		waited += n
		if n > 0 {
			met++
		}
	}
	sh.Add(name, "a checkpoint, median", "ms", "less", report.Median(pauses))
	sh.Add(name, "the first request after it, median", "ms", "less", report.Median(after))
	sh.Add(name, "checkpoints that met an open request", "%", "less", 100*float64(met)/float64(len(taken)))
	return fmt.Sprintf("%d requests, p50 %.2f ms, p99 %.2f ms, %d of %d checkpoints met %d open requests", len(all), p50, p99, met, len(taken), waited)
}

var how = []string{
	"A real guest (256 MiB, one processor) in lockstep on two hosts in network namespaces. Each client sends a byte by a schedule that does not wait for answers, and the guest sends it back. A " +
		"request's time counts from the moment at which it was due.",
	"*without*: only differences cause checkpoints. *usual*: colod's defaults, so a checkpoint after 10 s, or after 16 MiB of changed memory. *often*: `checkpoint.idle_interval` is 1 s.",
	"A checkpoint has met an open request if the request was sent before the checkpoint began, and was answered after the guest ran again.",
}

var limits = []string{
	"An emulated guest needs longer for an answer than one with KVM, which makes the ratios smaller.",
}
