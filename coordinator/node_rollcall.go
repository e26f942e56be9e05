package coordinator

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"sync"
	"time"

	"colod/coordinator/internal/rollcall"
	"colod/coordinator/peer"
)

// callLook is how often an open call is looked at without an event.
const callLook = 4 * time.Millisecond

// rollCall carries out one rollcall.Call. It delays each VM's word that the host is lost.
type rollCall struct {
	node  *Node
	other *other
	board rollcall.Board
	began time.Time
	ctx   context.Context // ends with the call
	stop  context.CancelFunc

	mu         sync.Mutex // held while VMs are told, so that none is told after the call's end
	core       *rollcall.Call
	reason     string // of the heartbeats' timeout; "" before it
	hasGivenUp bool   // some VM has
	isLost     bool   // all have
}

// noteLateness opens a call when a host's heartbeats are late, and ends it when they are back.
// Beside an earlier release there is none, and every VM claims at the timeout.
func (n *Node) noteLateness(host string, isLate bool) {
	n.endCall(host)
	board, hasBoard := n.arb.(rollcall.Board)
	o := n.otherNode(host)
	if !isLate || !hasBoard || o == nil || !n.Offers(host, rollcall.Offer) {
		return
	}
	c := &rollCall{node: n, other: o, board: board, began: time.Now(), core: rollcall.Open(0, host, n.cfg.Heartbeat.Timeout.D())}
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.other.call.Store(c)
	go c.run()
}

// findCall returns the open call for a host, or nil.
func (n *Node) findCall(host string) *rollCall {
	if o := n.otherNode(host); o != nil {
		return o.call.Load()
	}
	return nil
}

// endCall is for a host that is heard again.
func (n *Node) endCall(host string) {
	if c := n.findCall(host); c != nil && c.end() {
		n.log.Warn().Str("peer", host).Dur("took_ms", time.Since(c.began)+n.cfg.Heartbeat.Timeout.D()/2).
			Msg("the link to the other host has stalled and works again; the VMs have kept their protection")
	}
}

// loseUnlessAlive ends the wait for a host that has timed out, and shows no sign.
func (n *Node) loseUnlessAlive(host string) {
	c := n.findCall(host)
	if c == nil {
		return
	}
	c.mu.Lock()
	reason, isLost := c.reason, c.reason != "" && !c.core.IsAlive()
	c.isLost = c.isLost || isLost
	c.mu.Unlock()
	if isLost {
		c.other.link.Lost(reason)
	}
}

// IsInDoubt reports whether a host may be dead, although the VMs have not been told so.
func (n driverNetwork) IsInDoubt(host string) bool { return n.findCall(host) != nil }

// end reports whether the call has bridged a timeout.
func (c *rollCall) end() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stop()
	return c.other.call.CompareAndSwap(c, nil) && c.reason != "" && !c.hasGivenUp && !c.isLost
}

func (c *rollCall) run() {
	defer c.end()
	tick := time.NewTicker(callLook)
	defer tick.Stop()
	// Looks are counted, so that a pause of colod itself is not held against the heartbeats.
	for waited := time.Duration(0); c.ctx.Err() == nil; waited += callLook {
		c.step(func(now time.Duration) {
			if c.reason == "" && waited > c.node.cfg.Heartbeat.Timeout.D()+peer.SteadyTimeout {
				c.reason = "its heartbeats are late, and nothing more is known of them"
				c.core.TakeTimeout(now)
			}
		})
		<-tick.C
	}
}

// takeTimeout continues the last hold if only heartbeats have come since, and no data.
func (c *rollCall) takeTimeout(reason string) {
	o := c.other
	if !o.stalledAt.After(o.link.HeardAt()) {
		o.stalledAt = time.Now()
	}
	c.step(func(time.Duration) {
		c.reason = reason
		c.core.TakeTimeout(o.stalledAt.Sub(c.began))
	})
}

// step gives the core an event, and does what follows from it.
func (c *rollCall) step(event func(now time.Duration)) {
	c.mu.Lock()
	now, wasLost := time.Since(c.began), c.isLost
	event(now)
	reason := c.reason
	if c.core.IsAlive() {
		reason += ", but it still reaches the witness"
	}
	if c.ctx.Err() == nil {
		c.isLost = c.isLost || c.tellVMs(now, reason)
		if c.isLost && (!c.core.IsAlive() || c.core.IsOver(now)) { // a living host still waits by these signs
			c.stop()
		} else if c.core.BeginExchange(now) {
			go c.exchangeSigns()
		}
	}
	isNews := c.isLost && !wasLost
	c.mu.Unlock()
	if isNews { // the link calls endCall with its own lock held
		c.other.link.Lost(reason)
	}
}

// tellVMs tells those whose time has come that the host is lost. It reports whether that is all of them.
func (c *rollCall) tellVMs(now time.Duration, reason string) bool {
	areAllDue := c.core.ShouldGiveUp(now, rollcall.Stake{})
	for _, d := range c.node.Drivers() {
		if !c.core.ShouldGiveUp(now, d.Peers.Stake()) {
			areAllDue = false
			continue
		}
		if !c.hasGivenUp { // a VM learns of the host's return only from a new connection
			c.hasGivenUp = true
			c.other.link.Cut(reason)
		}
		d.Peers.Down(c.other.node.Name, reason)
	}
	return areAllDue
}

func (c *rollCall) exchangeSigns() {
	own := rollcall.Sign{Stamp: rand.Text(), Copies: map[string]int{}}
	for _, d := range c.node.Drivers() {
		if s := d.Peers.Stake(); s.HasCopy {
			own.Copies[s.VM] = s.LostCards
		}
	}
	text, _ := json.Marshal(own) // texts and numbers
	text, err := c.board.ExchangeSigns(c.ctx, c.node.cfg.Node, c.other.node.Name, text)
	var theirs rollcall.Sign
	if err == nil && len(text) > 0 {
		err = json.Unmarshal(text, &theirs)
	}
	c.step(func(now time.Duration) {
		if err != nil {
			c.core.TakeFailure(now)
		} else {
			c.core.TakeSign(now, theirs)
		}
	})
}
