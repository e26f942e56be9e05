package sim

import (
	"strconv"
	"time"

	"colod/coordinator/witness/rollcall"
)

// This file runs the real roll call (package rollcall) on the simulated witness, w.arb. Two hosts
// that miss each other's heartbeats write signs of life there, to find out whether the other host
// is dead or only cut off. n.colod runs a function after a delay in ns, and n.look checks the
// connection to another host again (link.go).

const heartbeatTimeout = 250 * ms

// callRoll models the roll call, in which n asks through the witness whether the silent host o is
// alive. It ends when the heartbeats of o return, or o is given up.
func (n *host) callRoll(o *host) {
	w, v := n.w, &n.peers[o.i]
	conn, silence := v.conn, w.between(0, 50*ms) // since the last heartbeat
	var call *rollcall.Call
	var look func()
	look = func() {
		const every = 10 * ms
		now := time.Duration(n.mono())
		// The call ends if heartbeats are back, or a new connection was made. After o was declared
		// lost, the call goes on only while it finds o alive, and is not over.
		if n.beats(o) || v.conn != conn || !v.up && (call == nil || !call.IsAlive() || call.IsOver(now)) {
			v.isCalling = false
			n.look(o)
			return
		}
		n.colod(every, look)
		// The call opens after half the heartbeat timeout.
		if silence += every; silence < heartbeatTimeout/2 {
			return
		}
		if call == nil {
			call = rollcall.Open(now, o.name, time.Duration(heartbeatTimeout))
		}
		if silence >= heartbeatTimeout {
			call.TakeTimeout(now)
		}
		if call.BeginExchange(now) {
			n.exchangeSigns(o, call)
		}
		if v.up && call.ShouldGiveUp(now, n.m.Stake()) {
			n.lose(o)
		}
	}
	v.isCalling = true
	n.colod(0, look)
}

// exchangeSigns writes n's sign of life to the witness, and gives the call the last sign of o. A
// sign also says whether the host has a copy of the VM, and how many of its cards have no network.
func (n *host) exchangeSigns(o *host, call *rollcall.Call) {
	w := n.w
	if !w.witnessReaches(n) || n.witness == wrongWitness {
		n.colod(w.between(ms, witnessTimeout), func() { call.TakeFailure(time.Duration(n.mono())) })
		return
	}
	own := rollcall.Sign{Stamp: strconv.FormatInt(w.now, 10)}
	if s := n.m.Stake(); s.HasCopy {
		own.Copies = map[string]int{s.VM: s.LostCards}
	}
	w.arb.signs[n.i][o.i] = own
	theirs := w.arb.signs[o.i][n.i]
	n.colod(w.between(200*us, 9*ms), func() { call.TakeSign(time.Duration(n.mono()), theirs) })
}
