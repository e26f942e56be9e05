package flooded

import (
	"slices"
	"time"

	"colod/internal/frame"
)

// This file chooses which kept segments are replayed after a takeover. They are the clients' TCP
// segments that a switch has flooded to the secondary's host (keeper.go).

// maxAge is how old a segment may be at the takeover. It covers the heartbeat timeout of hosts with
// bonds (1.5 s) and a slow witness. TCP allows for delays of two minutes (RFC 9293 section 3.4.2).
const maxAge = int64(5 * time.Second)

// selectSegments returns the segments in all that a client may be waiting for, in their order.
//
// A switch also floods while the primary lives, for example after it has forgotten a quiet VM. So
// only segments that have arrived after since count, which is the time up to which the primary is
// known to have had its input. An earlier segment could do harm: a SYN confuses the host's
// connection tracking, and with SYN cookies, old data opens its connection again.
func selectSegments(all []segment, since, now int64) (wanted []segment) {
	// Each port has its own copies, because the bridge may accept those of only one.
	type flow struct {
		port int
		key  frame.FlowKey
	}
	isOver := map[flow]bool{} // has the flows with a later segment, and is true after a SYN or a reset
	var pd frame.Parsed
	for _, s := range slices.Backward(all) {
		frame.Parse(s.buf, &pd)
		if age := now - s.ktime; pd.Kind != frame.KindTCP || s.ktime <= since || max(age, -age) > maxAge {
			continue
		}
		f := flow{s.port, pd.Key(false)}
		wasOver, hasLater := isOver[f]
		isOver[f] = wasOver || pd.Flags&(frame.SYN|frame.RST) != 0
		if !wasOver && isAwaited(&pd, hasLater) {
			wanted = append(wanted, s)
		}
	}
	slices.Reverse(wanted)
	return wanted
}

// isAwaited judges a segment of the newest connection on its ports.
func isAwaited(pd *frame.Parsed, hasLater bool) bool {
	switch {
	case pd.Flags&frame.RST != 0:
		return false
	case pd.Flags&frame.SYN != 0:
		// A later segment shows that the SYN was answered. The VM may run the request in a SYN
		// twice (RFC 7413 section 6.1).
		return !hasLater && pd.Len() == 0
	case pd.SegEnd() == pd.Seq:
		return !hasLater // the newest segment has the newest acknowledgement and window
	}
	return true
}
