package pcap

import "net/netip"

// This file pairs each connection in the primary's capture (a) with its counterpart in the
// secondary's (b), and cuts both into turns of request and response. The peer is the end of a
// connection that is not the VM. File and Conn are in read.go.

// vmOf finds the machine that a capture was made of: the address that most connections have, as
// a server if they all have both. The zero address says that there is no connection.
func vmOf(f *File) netip.Addr {
	seen := map[netip.Addr][2]int{} // connections, of them as the server
	var best netip.Addr
	for _, c := range f.Conns {
		for who, a := range [2]netip.Addr{c.Client.Addr(), c.Server.Addr()} {
			n := seen[a]
			n[0]++
			n[1] += who
			seen[a] = n
			if m := seen[best]; n[0] > m[0] || n[0] == m[0] && n[1] > m[1] {
				best = a
			}
		}
	}
	return best
}

// service is what a connection was for: connections of both machines with the same one can be
// counterparts.
type service struct {
	outgoing bool
	port     uint16     // the server's
	peer     netip.Addr // the server's address when the VM is the client
}

// of tells what conn was for, seen from vm; ok is false for connections of others.
func (c *Conn) of(vm netip.Addr) (s service, ok bool) {
	switch vm {
	case c.Server.Addr():
		return service{port: c.Server.Port()}, true
	case c.Client.Addr():
		return service{outgoing: true, port: c.Server.Port(), peer: c.Server.Addr()}, true
	}
	return service{}, false
}

// sides are what the VM's clients or servers sent to it, and what it sent itself.
func (s service) sides() (peer, vm int) {
	if s.outgoing {
		return server, client
	}
	return client, server
}

// twin is a connection of the primary's capture with its counterpart in the secondary's.
type twin struct {
	service
	a, b *Conn
	cut  [2]bool // the machine had no time to send everything
}

// size is what there is to compare.
func (t *twin) size() int64 {
	_, vm := t.sides()
	return int64(t.a.sides[vm].size)
}

// match finds the counterparts. Each connection gets the first unmatched connection of the same
// service. match prefers one whose peer sent the same bytes, and then one whose peer began with the
// same bytes.
func match(a, b *File, vmA, vmB netip.Addr) (twins []twin, onlyA, onlyB int) {
	left := pool{waiting: map[trait][]*Conn{}, taken: map[*Conn]bool{}}
	for _, c := range b.Conns {
		if s, ok := c.of(vmB); ok && c.Whole {
			left.add(s, c)
			onlyB++
		}
	}
	for _, c := range a.Conns {
		if s, ok := c.of(vmA); ok && c.Whole {
			twins = append(twins, twin{service: s, a: c})
		}
	}
	for how := range likeness(likenesses) {
		for i := range twins {
			if t := &twins[i]; t.b == nil {
				t.b = left.take(t.service, t.a, how)
			}
		}
	}
	whole := twins[:0]
	for _, t := range twins {
		if t.b == nil {
			onlyA++
			continue
		}
		onlyB--
		whole = append(whole, t)
	}
	return whole, onlyA, onlyB
}

// likeness is how much of what the peer sent is the same in two connections.
type likeness uint8

const (
	likeAll     likeness = iota // all bytes
	likeBegin                   // the first bytes
	likeService                 // only the service
	likenesses                  // the number of likenesses
)

// trait is what connections of a likeness have in common; sum is over the bytes.
type trait struct {
	service
	how likeness
	sum uint64
}

// pool holds the connections that have no counterpart yet, in their order.
type pool struct {
	waiting map[trait][]*Conn
	taken   map[*Conn]bool
}

func traitOf(s service, c *Conn, how likeness) trait {
	peer, _ := s.sides()
	switch how {
	case likeAll:
		return trait{s, how, c.sides[peer].sum}
	case likeBegin:
		return trait{s, how, c.sides[peer].headSum}
	}
	return trait{s, how, 0}
}

func (p *pool) add(s service, c *Conn) {
	for how := range likeness(likenesses) {
		t := traitOf(s, c, how)
		p.waiting[t] = append(p.waiting[t], c)
	}
}

// take removes the first connection that is like c, and returns nil when there is none.
func (p *pool) take(s service, c *Conn, how likeness) *Conn {
	t := traitOf(s, c, how)
	all := p.waiting[t]
	for len(all) > 0 && p.taken[all[0]] {
		all = all[1:]
	}
	if len(all) == 0 {
		delete(p.waiting, t)
		return nil
	}
	p.waiting[t], p.taken[all[0]] = all[1:], true
	return all[0]
}

// turn is a part of a connection that begins with what the peer sent: ranges of what the peer and
// the two machines sent.
type turn struct{ in, a, b [2]int }

// turns cuts a connection and its counterpart where both peers went on at the same place. inA and inB
// are what the peers sent. same is how many of those bytes are equal: nothing can be said of what
// follows.
func (t *twin) turns(inA, inB []byte) (all []turn, same int) {
	peer, vm := t.sides()
	for same < len(inA) && same < len(inB) && inA[same] == inB[same] {
		same++
	}
	from := turn{}
	add := func(in, a, b int) {
		all = append(all, turn{[2]int{from.in[1], in}, [2]int{from.a[1], a}, [2]int{from.b[1], b}})
		from = all[len(all)-1]
	}
	a, b := t.a.marks[peer], t.b.marks[peer]
	for len(a) > 0 && len(b) > 0 && min(a[0][peer], b[0][peer]) <= same {
		switch {
		case a[0][peer] < b[0][peer]:
			a = a[1:]
		case a[0][peer] > b[0][peer]:
			b = b[1:]
		default:
			add(a[0][peer], a[0][vm], b[0][vm])
			a, b = a[1:], b[1:]
		}
	}
	if same == len(inA) && same == len(inB) {
		add(same, t.a.sides[vm].size, t.b.sides[vm].size)
	}
	return all, same
}
