package sim

import (
	"colod/coordinator/pair"
)

// This file models the control connections between hosts, and how a host notices that another one
// is lost or back.
//
// A run has one of two models of heartbeats. With plan.pingPong, a heartbeat counts only if its
// answer arrives, and silence starts a roll call: the host asks through the witness whether the
// other host is alive. Without it, a host is lost after a timeout. n.up says that colod runs,
// n.asleep that only colod is paused, and n.paused that the whole host is. A namesake is a second
// machine with a host's name, and reaches only the witness and the clients. n.pipe is the link
// between the data paths.

// ctl is the connection of two colods that carries their messages: TCP, so it delivers in order or
// breaks.
type ctl struct {
	dir [2]stream // from the host with the lower number, and to it
	ok  bool      // it has not broken
}

// peerView is what a host knows of its connection to another host.
type peerView struct {
	up      bool  // the pair machine got PeerUp, and no PeerDown since
	conn    *ctl  // the connection for which it got PeerUp
	silent  int64 // since when heartbeats or the connection are missing; 0: they are not
	waiting bool  // a change is being looked at

	isCalling bool // a roll call is open
}

// hears reports whether what host o sends reaches n now.
func (n *host) hears(o *host) bool {
	return n.powered && o.powered && !n.namesake && !o.namesake && !n.paused && !o.paused && !n.w.cut[o.i][n.i]
}

// hearsWire is like hears, for an established connection, which waits for a paused host.
func (n *host) hearsWire(o *host) bool { return n.powered && !n.w.cut[o.i][n.i] && !n.w.cut[n.i][o.i] }

// beats reports whether n gets heartbeats from o, which needs a running colod on both.
func (n *host) beats(o *host) bool {
	w := n.w
	if !n.up || !o.up || n.asleep || o.asleep || !n.hears(o) {
		return false
	}
	return !w.plan.pingPong || o.hears(n)
}

// reachable says that a connection can be made.
func (n *host) reachable(o *host) bool {
	return n.up && o.up && !n.asleep && !o.asleep && n.hears(o) && o.hears(n)
}

// links calls look for every two hosts, after something has changed.
func (w *world) links() {
	for _, n := range w.hosts {
		for _, o := range w.hosts {
			if n != o {
				n.look(o)
			}
		}
	}
}

// look notices what has changed between n and o, after the time that it takes to notice.
func (n *host) look(o *host) {
	w := n.w
	v := &n.peers[o.i]
	if !n.up || v.waiting {
		return
	}
	heard := n.beats(o)
	switch {
	case v.up && heard && v.conn.ok: // all is well
		v.silent = 0
	// The heartbeats have stopped, and the roll call decides whether o is lost (see rollcall.go).
	case v.up && !heard && w.plan.pingPong:
		if !v.isCalling {
			n.callRoll(o)
		}
	// Heartbeats or the connection are missing. n looks again and again, until they are back or the
	// limit has passed.
	case v.up && (!heard || !v.conn.ok):
		v.waiting = true
		limit := w.between(230*ms, 330*ms)
		if heard {
			limit = 2 * sec // only the connection is gone, and is made again
		}
		if v.silent == 0 {
			v.silent = w.now
		}
		interval := min(limit, w.between(20*ms, 120*ms))
		n.colod(interval, func() {
			v.waiting = false
			if !v.up {
				return
			}
			if n.beats(o) {
				if v.conn.ok {
					v.silent = 0
					return
				}
				if n.reachable(o) {
					n.connect(o)
					return
				}
			}
			if w.now-v.silent >= limit-interval/2 || w.now-v.silent >= 2*sec {
				n.lose(o)
			}
			n.look(o)
		})
	case !v.up && heard && n.reachable(o): // o is new, or back
		v.waiting = true
		n.colod(w.between(5*ms, 120*ms), func() {
			v.waiting = false
			if v.up || !n.reachable(o) {
				n.look(o)
				return
			}
			n.connect(o)
		})
	}
}

// connect makes a fresh connection and tells both pair machines.
func (n *host) connect(o *host) {
	w := n.w
	w.ctlBreak(n.i, o.i)
	c := &ctl{ok: true}
	i, j := min(n.i, o.i), max(n.i, o.i)
	for d := range c.dir {
		c.dir[d] = stream{w: w, passes: func() bool { return !c.ok || n.hearsWire(o) && o.hearsWire(n) }}
	}
	w.conns[i][j] = c
	tell := func(a, b *host) {
		v := &a.peers[b.i]
		v.up, v.conn, v.silent = true, c, 0
		a.step(pair.PeerUp{Peer: b.name})
	}
	tell(n, o)
	run := o.run
	o.colodRun(run, w.between(us, ms), func() {
		if c.ok {
			tell(o, n)
		}
	})
}

// lose declares the host o lost.
func (n *host) lose(o *host) {
	v := &n.peers[o.i]
	v.up, v.silent = false, 0
	n.w.ctlBreak(n.i, o.i)
	if e := n.pipe; e != nil && e.other.n == o && n.w.plan.cutsPipe {
		e.p.cut()
	}
	n.step(pair.PeerDown{Peer: o.name, Reason: "silent"})
}

// ctlBreak ends the connection between two hosts. Each host whose colod runs notices that.
func (w *world) ctlBreak(i, j int) {
	i, j = min(i, j), max(i, j)
	if c := w.conns[i][j]; c != nil && c.ok {
		c.ok = false
		w.conns[i][j] = nil
		for _, k := range []int{i, j} {
			n, o := w.hosts[k], w.hosts[i+j-k]
			if n.up {
				n.look(o)
			}
		}
	}
}

// send sends a message to another host, if the two are connected.
func (n *host) send(to string, msg pair.Message) {
	w := n.w
	o := w.byName(to)
	if o == nil || o == n {
		w.fail("model", "%s sends to %q", n.name, to)
		return
	}
	c := w.conns[min(n.i, o.i)][max(n.i, o.i)]
	if c == nil || !c.ok {
		return
	}
	d := 0
	if n.i > o.i {
		d = 1
	}
	run := o.run
	c.dir[d].put(w.between(50*us, ms), func() {
		o.colodRun(run, 0, func() {
			if c.ok {
				o.message(n, msg)
			}
		})
	})
}
