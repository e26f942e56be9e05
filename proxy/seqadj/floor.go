package seqadj

import "colod/internal/frame"

// A client drops a segment whose timestamp is older than one that it has seen (PAWS, RFC 7323
// section 5). After a takeover, that would hit the frames that the secondary has kept, because the
// former primary's last acknowledgement is often newer. The client would then wait for the VM's
// retransmission timer. So the VM's timestamps are raised to a floor until its clock passes it. The
// client's space means the timestamps as the client sees them, after the connection's offset is
// added (Table in seqadj.go).

// floorTime is how long (ns) a floor is kept. The connection's clock has passed it by then; see
// compare/tcpclock.go.
const floorTime = int64(2e9)

// floor is the lowest timestamp that one connection may send. It concerns only the VM's output.
type floor struct {
	ts    uint32 // in the client's space
	until int64  // when it is forgotten
}

// applyFloor returns the timestamp to send in place of ts, which is in the client's space.
func (t *Table) applyFloor(key frame.FlowKey, p *frame.Parsed, ts uint32) uint32 {
	f, ok := t.floors[key]
	if !ok {
		return ts
	}
	// A SYN begins the connection's timestamps, and the VM may check their echo.
	if p.Flags&frame.SYN != 0 || int32(ts-f.ts) >= 0 {
		delete(t.floors, key)
		return ts
	}
	return f.ts
}

// expireFloors forgets the floors whose time is over. Of many floors it examines a random part.
func (t *Table) expireFloors(now int64) {
	looked := 0
	for key, f := range t.floors {
		if looked++; looked > sweep {
			break
		}
		if now > f.until {
			delete(t.floors, key)
		}
	}
}
