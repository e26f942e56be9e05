package relay

import (
	"fmt"
	"io"
	"testing"
	"time"

	"colod/internal/test/must"
)

// BenchmarkState is the way of a checkpoint's state from one QEMU to the other: two unix sockets,
// two relays and a TCP connection, encrypted or not, and without TLS by splice or by copying; also
// where differences are allowed and do not pay.
func BenchmarkState(b *testing.B) {
	for _, way := range []struct {
		name    string
		encrypt bool
		opt     Options
	}{
		{"tls", true, Options{}}, {"splice", false, Options{}}, {"copy", false, Options{Copy: true}},
		{"whole-tls", true, Options{Pages: 1, manners: []manner{whole}}},
		{"whole-splice", false, Options{Pages: 1, manners: []manner{whole}}},
		{"whole-copy", false, Options{Pages: 1, Copy: true, manners: []manner{whole}}},
	} {
		for _, chunk := range []int{4 << 10, 128 << 10, 1 << 20} {
			b.Run(fmt.Sprintf("%s/%dKiB", way.name, chunk>>10), func(b *testing.B) {
				x := newChainWith(b, way.encrypt, way.opt)
				for _, c := range []interface{ SetDeadline(time.Time) error }{x.prim, x.sec} {
					must.OK(b, c.SetDeadline(time.Time{}))
				}
				out, in := make([]byte, chunk), make([]byte, chunk)
				failed := make(chan error, 1)
				b.SetBytes(int64(chunk))
				b.ReportAllocs()
				b.ResetTimer()
				for range b.N {
					go func() {
						_, err := x.prim.Write(out)
						failed <- err
					}()
					if _, err := io.ReadFull(x.sec, in); err != nil {
						b.Fatal(err)
					}
					must.OK(b, <-failed)
				}
			})
		}
	}
}
