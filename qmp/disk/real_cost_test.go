package disk

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"colod/internal/test/must"
)

// BenchmarkRealWrite measures what the gate and the activity log add to a replicated write of a VM,
// beside the time of the monitor's command that makes it. "new" writes go to a region that is not
// in the log, "near" writes to another block of a region that is, and "again" writes to the same
// block.
func BenchmarkRealWrite(b *testing.B) {
	for _, stack := range []string{"quorum", "bounce", "log"} {
		b.Run(stack, func(b *testing.B) {
			p, s := newHost(b, "a", Raw), newHost(b, "b", Raw)
			p.makeImages()
			p.launch(false)
			p.write(0, 1, "0", "64M")
			x := protect(b, p, s)
			ctx, q := testContext(b, time.Hour), p.qemu.Monitor()
			var log *Activity
			switch stack {
			case "quorum":
				ns, err := nodes(ctx, q)
				must.OK(b, err)
				must.OK(b, p.layout.removeGate(ctx, q, ns, 0))
			case "log":
				log = x.logActivity()
			}
			round := uint64(1)
			for _, c := range []struct {
				name         string
				step, length int64
			}{{"again-4k", 0, 4 << 10}, {"near-4k", 64 << 10, 4 << 10}, {"new-4k", 2 << 20, 4 << 10}, {"sequential-1M", 1 << 20, 1 << 20}} {
				b.Run(c.name, func(b *testing.B) {
					var took []time.Duration
					for at := int64(testSize); b.Loop(); at += c.step {
						if at >= testSize {
							b.StopTimer()
							if at, round = 0, round+1; log != nil {
								must.OK(b, log.BeginRound(ctx, q, round))
								must.OK(b, log.EndRound(ctx, Directly(q), round))
							}
							x.checkpoint()
							b.StartTimer()
						}
						line := fmt.Sprintf(`qemu-io -d %s/virtio-backend "write -q %d %d"`, devicePath(0), at, c.length)
						began := time.Now()
						must.OK(b, q.Run(ctx, "human-monitor-command", obj{"command-line": line}, nil))
						took = append(took, time.Since(began))
					}
					reportFastest(b, took)
				})
			}
			b.Run("checkpoint", func(b *testing.B) {
				var took []time.Duration
				for b.Loop() {
					began := time.Now()
					x.checkpoint()
					took = append(took, time.Since(began))
				}
				reportFastest(b, took)
			})
		})
	}
}

// reportFastest reports the tenth percentile, which other work on the machine changes least.
func reportFastest(b *testing.B, took []time.Duration) {
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/10].Microseconds()), "p10-µs")
}
