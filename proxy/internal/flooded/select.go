package flooded

import (
	"slices"
	"time"

	"colod/internal/frame"
)

// maxAge is how old a segment may be at the takeover. It covers the heartbeat timeout of hosts with
// bonds (1.5 s) and a slow witness. TCP allows for delays of two minutes (RFC 9293 section 3.4.2).
const maxAge = int64(5 * time.Second)

// selectSegments returns those of all that a client may be waiting for, in their order.
//
// A switch also floods while the primary lives, for example after it has forgotten a quiet VM. So
// the VM may have had any of the segments. TCP drops data that it has. The others could do more:
// a SYN opens a connection again, and old acknowledgements look like a loss.
func selectSegments(all []segment, mirrored *synTable, now int64) (wanted []segment) {
	// Each port has its own copies, because the bridge may accept those of only one.
	type flow struct {
		port int
		key  frame.FlowKey
	}
	isOver := map[flow]bool{} // has the flows with a later segment, and is true after a SYN or a reset
	var pd frame.Parsed
	for _, s := range slices.Backward(all) {
		frame.Parse(s.buf, &pd)
		if age := now - s.ktime; pd.Kind != frame.KindTCP || max(age, -age) > maxAge {
			continue
		}
		f := flow{s.port, pd.Key(false)}
		wasOver, hasLater := isOver[f]
		isOver[f] = wasOver || pd.Flags&(frame.SYN|frame.RST) != 0
		if !wasOver && isAwaited(&pd, hasLater, mirrored) {
			wanted = append(wanted, s)
		}
	}
	slices.Reverse(wanted)
	return wanted
}

// isAwaited judges a segment of the newest connection on its ports.
func isAwaited(pd *frame.Parsed, hasLater bool, mirrored *synTable) bool {
	switch {
	case pd.Flags&frame.RST != 0:
		return false
	case pd.Flags&frame.SYN != 0:
		// A later segment shows that the SYN was answered. The VM may run the request in a SYN
		// twice (RFC 7413 section 6.1).
		return !hasLater && pd.Len() == 0 && !mirrored.has(pd)
	case pd.SegEnd() == pd.Seq:
		return !hasLater // the newest segment has the newest acknowledgement and window
	}
	return true
}

// synTable remembers recent SYNs by their ports and sequence numbers. It leaves out the VLAN, which
// differs between an outer port and the VM's. A newer SYN may take the place of an older one.
type synTable [1 << synBits]uint64

const synBits = 12

func locateSYN(pd *frame.Parsed) (place, name uint64) {
	name = uint64(pd.Seq)<<32 | uint64(pd.SrcPort)<<16 | uint64(pd.DstPort)
	return name * 0x9e3779b97f4a7c15 >> (64 - synBits), name // Fibonacci hashing
}

func (t *synTable) add(pd *frame.Parsed) {
	if pd.Kind == frame.KindTCP && pd.Flags&frame.SYN != 0 {
		place, name := locateSYN(pd)
		t[place] = name
	}
}

func (t *synTable) has(pd *frame.Parsed) bool {
	place, name := locateSYN(pd)
	return t[place] == name
}
