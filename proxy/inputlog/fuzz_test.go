package inputlog

import (
	"testing"

	"colod/internal/frame"
)

// FuzzLog: in any order of events, the log keeps what it has said to have, counts right, and gives
// out what it was given.
func FuzzLog(f *testing.F) {
	f.Add([]byte{0, 1, 10, 1, 1, 20, 2, 1, 10, 3, 1, 10, 7, 0, 0})
	f.Add([]byte{4, 1, 0, 0, 1, 10, 6, 0, 0, 7, 0, 0, 6, 0, 0, 8, 0, 0, 9, 0, 0, 5, 1, 0})
	f.Fuzz(func(t *testing.T, ops []byte) {
		l := New()
		give := func(b []byte) {
			if len(b) < 64 || b[0] != byte(len(b)) {
				t.Fatalf("%d bytes that nobody logged", len(b))
			}
		}
		for now := int64(1); len(ops) >= 3; ops, now = ops[3:], now+retry/4 {
			op, who, n := ops[0]%12, ops[1], ops[2]
			add := func(seq, n int, flags uint8) {
				key, p, b := segment(uint32(seq), n, flags)
				for i := range b {
					b[i] = byte(len(b))
				}
				key.PeerPort = uint16(who % 4)
				owed := l.Owed()
				if l.Add(now, key, p, b); len(l.flows) != len(l.all) {
					t.Fatalf("%d flows at %d places", len(l.flows), len(l.all))
				}
				if flags&frame.RST == 0 && l.Owed() < owed {
					t.Fatalf("a client's frame with flags %#x takes bytes out that clients were told of", flags)
				}
			}
			key, _, _ := segment(0, 0, 0)
			key.PeerPort = uint16(who % 4)
			switch op {
			case 0:
				add(int(n), int(who>>2), 0)
			case 1:
				add(int(n), 0, 0)
			case 2:
				l.Released(now, key, frame.Num(n))
			case 3:
				acked(l, key, frame.Num(n))
			case 4:
				add(int(n), 0, frame.SYN)
			case 5:
				add(int(n), 0, frame.RST)
			case 6:
				l.Checkpoint(now)
			case 7:
				l.Replay(now, give)
			case 8:
				l.Again(now, give)
			case 9:
				l.ObserveVM(key, &frame.Parsed{Kind: frame.KindTCP, Flags: frame.RST})
			case 10:
				l.Promoted()
			case 11:
				opens(l, key, frame.Num(n))
			}
			bytes, kept := 0, map[*flow]int{}
			for _, e := range l.entries[l.head:] {
				bytes += len(e.buf)
				kept[e.flow]++
			}
			if bytes != l.Bytes() || l.Owed() > len(l.entries)-l.head {
				t.Fatalf("%d bytes, counted %d; %d owed", bytes, l.Bytes(), l.Owed())
			}
			if f := l.recent; f != nil && l.flows[f.key] != f {
				t.Fatal("the flow that was found last is forgotten")
			}
			for i, f := range l.all {
				if f.place != i || l.flows[f.key] != f || f.kept != kept[f] {
					t.Fatalf("flow %d of place %d keeps %d, counted %d", i, f.place, kept[f], f.kept)
				}
			}
		}
	})
}
