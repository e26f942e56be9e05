package relay

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// memory is what QEMU sends of a VM with so many pages of noise, of each of which one byte changes
// every time.
type memory struct {
	mu    sync.Mutex
	pages [][4096]byte
	begun bool
}

// fill writes all of it anew.
func (m *memory) fill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.pages {
		for j := range m.pages[i] {
			m.pages[i][j] = byte(rand.Uint32())
		}
	}
}

func (m *memory) state() []byte {
	var b []byte
	if !m.begun {
		m.begun = true
		m.fill()
		b = append(b, "QEVM\x00\x00\x00\x03\x01\x00\x00\x00\x02\x03ram\x00\x00\x00\x00\x00\x00\x00\x04"...)
		b = binary.BigEndian.AppendUint64(b, 0x10)
	}
	b = append(b, "\x03\x00\x00\x00\x02"...)
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.pages {
		m.pages[i][rand.IntN(4096)]++
		if i == 0 {
			b = append(binary.BigEndian.AppendUint64(b, 0x08), "\x06pc.ram"...)
		} else {
			b = binary.BigEndian.AppendUint64(b, uint64(i)<<12|0x28)
		}
		b = append(b, m.pages[i][:]...)
	}
	return append(binary.BigEndian.AppendUint64(b, 0x10), "devices"...)
}

// say has the secondary's QEMU send a message, which the primary's has to get.
func (x *chain) say(t *testing.T, message byte) {
	t.Helper()
	send(t, x.sec, word(message))
	expect(t, x.prim, word(message))
}

// carry has the primary's QEMU write b, which the secondary's has to get.
func (x *chain) carry(t *testing.T, b []byte) {
	t.Helper()
	go x.prim.Write(b) // a failure shows at the other end
	expect(t, x.sec, b)
}

// TestOnlyDifferencesBetweenTheRelays: QEMU gets every byte, the network what has changed; the
// records say both.
func TestOnlyDifferencesBetweenTheRelays(t *testing.T) {
	both(t, func(t *testing.T, encrypt bool) {
		x := newChainWith(t, encrypt, Options{Pages: 1000})
		m := memory{pages: make([][4096]byte, 100)} // too few to try what is shorter
		carry := func() int {
			b := m.state()
			x.carry(t, b)
			return len(b)
		}
		carry()
		x.say(t, msgReady)
		for range 3 {
			x.say(t, msgReply)
			n := carry()
			x.say(t, msgReceived)
			x.say(t, msgLoaded)
			if c := <-x.records; c.Bytes != uint64(n) || c.Wire == 0 || c.Wire > uint64(n)/50 {
				t.Errorf("%+v, want %d bytes", c, n)
			}
		}
		if p, s := x.rp.Stats(), x.rs.Stats(); p.Wire != s.Wire || p.Forward != s.Forward {
			t.Errorf("primary %+v, secondary %+v", p, s)
		}
	})
}

// TestWholePagesInBetween: each checkpoint may be sent in another manner, by splicing or copying,
// and all of it arrives. The records say what was on the wire.
func TestWholePagesInBetween(t *testing.T) {
	manners := []manner{coded, whole, whole, refreshing, guarded, whole, coded}
	for _, copies := range []bool{false, true} {
		both(t, func(t *testing.T, encrypt bool) {
			x := newChainWith(t, encrypt, Options{Pages: 1000, Copy: copies, manners: manners})
			m := memory{pages: make([][4096]byte, 200)}
			x.carry(t, m.state())
			x.say(t, msgReady)
			for i := range 2 * len(manners) {
				how := manners[i%len(manners)]
				x.carry(t, word(1)) // the request
				x.say(t, msgReply)
				b := m.state()
				x.carry(t, b)
				if s := x.rp.Stats(); s.Spliced != (how == whole && !encrypt && !copies) {
					t.Errorf("checkpoint %d, sent as %d: %+v", i, how, s)
				}
				x.say(t, msgReceived)
				x.say(t, msgLoaded)
				c, n := <-x.records, uint64(len(b)+4)
				if c.Bytes != n || how == whole && (c.Wire < n || c.Wire > n+n/100) || !how.whole() && c.Wire > n/20 {
					t.Errorf("checkpoint %d, sent as %d: %+v, want %d bytes", i, how, c, n)
				}
			}
			if p, s := x.rp.Stats(), x.rs.Stats(); p.Wire != s.Wire || p.Forward != s.Forward {
				t.Errorf("primary %+v, secondary %+v", p, s)
			}
		})
	}
}

// TestDifferencesGiveWay: on a host that is short of memory whole pages are sent again, and all of
// them arrive.
func TestDifferencesGiveWay(t *testing.T) {
	var short atomic.Bool
	x := newChainWith(t, false, Options{Pages: 2000, Short: short.Load})
	m := memory{pages: make([][4096]byte, 2000)}
	carry := func() uint64 {
		b, was := m.state(), x.rp.Stats().Wire
		x.carry(t, b)
		return x.rp.Stats().Wire - was
	}
	carry()
	if n := carry(); n > 1<<20 {
		t.Errorf("%d bytes on the wire for 2000 changed bytes", n)
	}
	short.Store(true)
	for end := time.Now().Add(time.Minute); carry() < 4<<20; {
		if time.Now().After(end) {
			t.Fatal("the pages are remembered all the same")
		}
	}
}

// TestSmallPiecesAreNotHeldBack: a request of a few bytes passes at once, coded or not, also one
// that begins like a coded stream.
func TestSmallPiecesAreNotHeldBack(t *testing.T) {
	for _, pages := range []int{0, 10} {
		x := newChainWith(t, false, Options{Pages: pages})
		for _, b := range [][]byte{{'Q'}, {1, 2, 3}, bytes.Repeat([]byte{0xc0}, 5)} {
			send(t, x.prim, b)
			expect(t, x.sec, b)
		}
	}
}
