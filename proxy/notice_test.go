package proxy

import (
	"slices"
	"testing"

	"colod/compare"
	"colod/internal/test/must"
)

// BenchmarkNotification measures the cost of "log, then output, then notify". It runs the same
// frames with and without telling the other host what was released, and includes that host's work
// on the message. The difference is the cost of the notification. Its bytes on the link are
// reported too.
func BenchmarkNotification(b *testing.B) {
	for _, c := range []struct {
		name string
		told bool
	}{{"told", true}, {"untold", false}} {
		for _, n := range []int{64, 1448, 60000} {
			b.Run(c.name+map[int]string{64: "/64B", 1448: "/1448B", 60000: "/60000B"}[n], func(b *testing.B) {
				d := newDuplex(b, n)
				var bytes, frames int
				d.toB = func() error {
					if !c.told {
						d.a.link.plain = d.a.link.plain[:0]
						return nil
					}
					bytes += len(d.a.link.plain)
					d.b.link.in, d.b.link.inOff = d.a.link.plain, 0
					for {
						m, err := d.b.link.nextMessage()
						if m == nil || err != nil {
							d.a.link.plain = d.a.link.plain[:0]
							return err
						}
						if err := d.b.handleMessage(m); err != nil {
							return err
						}
					}
				}
				d.untold = !c.told
				b.ReportAllocs()
				for b.Loop() {
					must.OK(b, d.step())
					frames++
				}
				b.ReportMetric(float64(bytes)/float64(frames), "link-B/frame")
			})
		}
	}
}

// dropNotices takes the watermarks out of what the engine says.
func dropNotices(e *compare.Observed) {
	out := e.Out()
	out.Messages = slices.DeleteFunc(out.Messages, func(m compare.Message) bool { return m.Kind == compare.MessageWatermark })
}
