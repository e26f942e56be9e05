package netconn

import (
	"net"
	"testing"
)

// from is a connection from an address.
type from struct {
	net.Conn
	addr   string
	closed bool
}

func (f *from) RemoteAddr() net.Addr {
	a, _ := net.ResolveTCPAddr("tcp", f.addr)
	return a
}

func (f *from) Close() error { f.closed = true; return nil }

// TestGate: who has most strangers loses the oldest of them, and who is known loses nothing.
func TestGate(t *testing.T) {
	g := NewGate(4)
	enter := func(addr string) (*from, *Visitor, *from) {
		c := &from{addr: addr}
		visitor, closed := g.Enter(c)
		f, _ := closed.(*from)
		return c, visitor, f
	}
	friend, known, _ := enter("192.0.2.1:1")
	quiet, _, _ := enter("192.0.2.2:1")
	first, _, _ := enter("[2001:db8::1]:1")
	second, _, _ := enter("[2001:db8::2]:1") // of the same network
	known.Known()
	known.Known()
	for i := range 10 {
		_, _, closed := enter("192.0.2.3:1")
		switch {
		case i == 0 && closed != nil:
			t.Error("a known one still takes a place")
		case i == 1 && closed != first:
			t.Errorf("%v had to go, want the oldest of the network with two", closed)
		case i > 2 && (closed == nil || closed.addr != "192.0.2.3:1" || !closed.closed):
			t.Errorf("%d: %v had to go, want the oldest of the one who comes again and again", i, closed)
		}
	}
	if friend.closed || quiet.closed || second.closed {
		t.Errorf("closed: friend %v, one from elsewhere %v, %v", friend.closed, quiet.closed, second.closed)
	}
	var none *Visitor
	none.Known()
}
