package proxy

import (
	"testing"

	"colod/proxy/afpacket"
)

// choosy is a device with no room for frames of one byte, ever, and for none at all while it is
// full.
type choosy struct {
	sink
	full bool
}

func (c *choosy) Send(msgs []afpacket.Msg) (int, error) {
	for i := range msgs {
		if c.full || len(msgs[i].A)+len(msgs[i].B) == 1 {
			return i, nil
		}
		c.sink.Send(msgs[i : i+1])
	}
	return len(msgs), nil
}

// TestOneFrameBlocksNoOthers: what the device never takes is dropped and counted, in front of
// others and between them; what it does not take now is kept, in order.
func TestOneFrameBlocksNoOthers(t *testing.T) {
	d := &choosy{full: true}
	p, q := &Proxy{}, &outq{tx: d}
	for _, b := range []string{"!", "first", "second", "!", "!", "third"} {
		q.add(nil, []byte(b), nil)
	}
	q.flush(p)
	if len(d.frames) != 0 || len(q.msgs) != 6 || p.stats.Refused != 0 {
		t.Fatalf("a full device: %d sent, %d kept, %d refused", len(d.frames), len(q.msgs), p.stats.Refused)
	}
	d.full = false
	q.flush(p)
	q.add(nil, []byte("fourth"), nil)
	q.flush(p)
	var got []string
	for _, f := range d.frames {
		got = append(got, string(f))
	}
	if len(got) != 4 || got[0] != "first" || got[1] != "second" || got[2] != "third" || got[3] != "fourth" || p.stats.Refused != 3 || q.hasUnsent() {
		t.Errorf("sent %q, %d refused, %d left", got, p.stats.Refused, len(q.msgs))
	}
}

// TestWaitingFramesAreCopiedOnce: a device that stays down must not cost each turn a copy of all
// that waits for it.
func TestWaitingFramesAreCopiedOnce(t *testing.T) {
	d := &choosy{full: true}
	p, q := &Proxy{}, &outq{tx: d}
	buffer, n := make([]byte, 2), 0
	turn := func() {
		buffer[0], buffer[1] = byte(n>>8), byte(n)
		n++
		q.add(nil, buffer, nil)
		q.flush(p)
	}
	for range maxUnsent + 10 {
		turn()
	}
	if allocs := testing.AllocsPerRun(10, turn); allocs > 1 {
		t.Errorf("one more frame takes %.0f allocations", allocs)
	}
	d.full = false
	q.flush(p)
	if len(d.frames) != maxUnsent {
		t.Fatalf("%d frames left, want %d", len(d.frames), maxUnsent)
	}
	for i, f := range d.frames {
		if got, want := int(f[0])<<8|int(f[1]), n-maxUnsent+i; got != want {
			t.Fatalf("frame %d has the content of frame %d", want, got)
		}
	}
}
