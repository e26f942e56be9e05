package checkpoint

import (
	"context"
	"fmt"
	"slices"

	"colod/bench/report"
	"colod/bench/rig"
)

// Pause measures how much of the pause is QEMU's own.
var Pause = rig.Benchmark{
	Name: "pause", What: "stop time at 1 Gbit/s", Peer: "QEMU without a wire",
	Cases: func() []string { return caseNames(paused()) },
	Run:   runPause,
}

// wantedPause is the stop time that a work should have at most, ms.
var wantedPause = map[string]float64{"sort": 40, "redis": 12, "pgbench": 8}

func paused() []busyCase {
	return slices.DeleteFunc(busy(), func(c busyCase) bool { return c.wire != slowest || wantedPause[c.work.Name] == 0 })
}

func runPause(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	res := &report.Result{Name: "pause", Title: "Pauses at 1 Gbit/s", Rounds: o.RoundsOr(3, 1), How: howPause, Limits: limits}
	channels := []channel{{name: ownUnix}, {name: differences, relay: true, pages: 64 << 10}}
	err := underLoads(ctx, o, res, paused(), channels, false, func(c busyCase) {
		f, _ := res.Find(c.title(), differences, stopMedian)
		res.AtMost(fmt.Sprintf("stop time, %s, %s", c.title(), differences), wantedPause[c.work.Name], f.Median, "ms")
	})
	return []*report.Result{res}, err
}

var howPause = []string{
	"The guests and the wire are those of *Checkpoints of a busy guest*. *" + ownUnix + "* uses neither colod nor the wire. " +
		"It is the floor: the time in which one QEMU writes the changed memory, and the other one reads and loads it.",
	"The relays run in the benchmark's process, without the priority that colod has over virtual CPUs.",
}
