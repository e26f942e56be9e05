// Package failover has the released name of a benchmark, which runs two lines of the report.
package failover

import (
	"context"

	"colod/bench/internal/harness"
	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/scale"
)

var losses = harness.Alias{
	Name: "failover", What: "an alias for the report's lines on a lost VM and a lost host", Target: scale.Benchmark,
	Cases: map[string]string{"vm": "loss-small/1", "node": "loss-host/1"},
}

// Benchmark measures how long a client waits when the primary's QEMU or host is lost.
var Benchmark = losses.Benchmark()

// Run returns the result of [Benchmark].
func Run(ctx context.Context, o rig.Options) (*report.Result, error) { return losses.Run(ctx, o) }
