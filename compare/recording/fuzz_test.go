package recording

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"testing"
	"time"

	"colod/compare"
)

// resealed is a recording whose blocks have right lengths and checksums again: without it, nothing
// behind them is ever reached.
func resealed(b []byte) []byte {
	if len(b) < len(magic) {
		return b
	}
	out := append([]byte(nil), magic...)
	for b = b[len(magic):]; len(b) >= 8; {
		n := min(int(binary.BigEndian.Uint32(b)), len(b)-8)
		at := len(out)
		out = append(out, b[:8+n]...)
		binary.BigEndian.PutUint32(out[at:], uint32(n))
		binary.BigEndian.PutUint32(out[at+4:], crc32.Update(crc32.Checksum(out[at:at+4], castagnoli), castagnoli, out[at+8:]))
		b = b[8+n:]
	}
	return out
}

// FuzzReplay: a stranger's recording is replayed, tried with other rules and converted, or refused;
// nothing else.
func FuzzReplay(f *testing.F) {
	for seed := range uint64(3) {
		rec, _ := recordPair(f, seed, 20, 60, nil)
		f.Add(rec)
	}
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, b []byte) {
		b = resealed(b)
		for _, opt := range []Options{{}, {Other: true}, {Diverged: func(time.Time, *compare.Divergence) {}}} {
			if res, err := Replay(bytes.NewReader(b), opt); (res == nil) == (err == nil) {
				t.Fatalf("result %v with error %v", res, err)
			}
		}
		_, _, _ = Frames(bytes.NewReader(b), func(time.Time, bool, []byte) error { return nil })
		_, _ = Info(io.LimitReader(bytes.NewReader(b), 1<<20))
	})
}
