package compare

import (
	"slices"

	"colod/internal/frame"
)

// A connection's route is a hash of its headers below TCP, such as the next hop's MAC address
// (envelope.go). A frame normally waits for its twin, the same output from the secondary, on the
// same route. Output is covered if a completed checkpoint contains the state that produced it.

// When ARP changes a next hop, all connections through it get a new route. The first frame of many
// is then a retransmission or a probe, which each copy sends by its own timer. Waiting for each
// twin could cost one checkpoint per connection. So once a checkpoint has covered a change of route
// in one connection, the others may repeat covered output on the new route. New output still needs
// its twin.

// reroute is a change of a connection's route.
type reroute struct{ from, to frame.Envelope }

// reroutes holds the newest changes, the newest first. One new next hop changes several routes, for
// example of IPv4 and IPv6.
type reroutes [8]reroute

func (r *reroutes) add(change reroute) {
	if change.from != 0 && !slices.Contains(r[:], change) {
		copy(r[1:], r[:])
		r[0] = change
	}
}

// followReroute takes the route of f for the secondary's, if f repeats covered output after a
// covered change of route. The secondary must have sent nothing in the flow since the checkpoint.
func (e *Engine) followReroute(fl *flow, f *Frame) {
	t, p := &fl.t, &f.P
	change := reroute{t.s.envelopes.route, f.link.envelope.Route()}
	if change.from == change.to {
		return
	}
	isCovered := p.SegEnd() != p.Seq && t.coverOK && p.SegEnd().AtMost(t.covered)
	if (isCovered || t.isProbe(p)) && slices.Contains(e.coveredReroutes[:], change) {
		t.s.envelopes.route = change.to
	}
}

// isProbe reports whether p is an empty segment with an old sequence number, to which the client
// responds. Operating systems send such probes for keepalive, and while the client's window is
// closed.
func (t *tcpState) isProbe(p *frame.Parsed) bool {
	return p.SegEnd() == p.Seq && (p.Seq.Before(t.hint) || t.known && p.Seq.Before(t.pmax))
}
