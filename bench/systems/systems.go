// Package systems has the released names of two benchmarks, which run cases of other ones.
package systems

import (
	"context"

	"colod/bench/internal/harness"
	"colod/bench/internal/services"
	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/scale"
)

var modes = harness.Alias{
	Name: "systems", What: "an alias for six loads of services", Target: services.Benchmark,
	Cases: map[string]string{
		"ping": "wireguard", "wget": "nfs", "scp": "smb", "http-static": "https-kept", "http-open": "mqtt", "redis": "mariadb",
	},
}

var answers = harness.Alias{
	Name: "equal", What: "an alias for the report's lines with equal answers", Target: scale.Benchmark,
	Cases: map[string]string{"redis": "redis-answers/1", "http-static": "equal/1"},
}

// Benchmark measures some of Debian's servers in each mode.
var Benchmark = modes.Benchmark()

// Equal measures what equal answers cost in lockstep.
var Equal = answers.Benchmark()

// Run returns the result of [Benchmark].
func Run(ctx context.Context, o rig.Options) (*report.Result, error) { return modes.Run(ctx, o) }
