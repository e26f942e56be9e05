package proxy

import (
	"fmt"

	"colod/internal/frame"
	"colod/proxy/inputlog"
)

// This file makes sure that client data which was acknowledged reaches the copy that survives. The
// primary's host tracks which mirrored segments the peer, the data path on the other host, has
// confirmed as being in its input log (package inputlog). The secondary's host injects logged input
// again until its copy has acknowledged it, also after a takeover. wire.go has the messages.

// toLog tracks, on the primary, the client data that is in flight to the secondary's input log. The
// data may be acknowledged to the client once that log has it.
type toLog struct {
	q    []trackedInput // one entry per msgInputTracked, in order
	head int            // index of the first unanswered entry; head <= len(q)
	done uint64         // entries that the peer has answered since the link began
}

// trackedInput is the range [seq, end) of a client's stream.
type trackedInput struct {
	key      frame.FlowKey
	seq, end frame.Num
}

// noteSent records a segment that was sent as msgInputTracked.
func (t *toLog) noteSent(p *frame.Parsed) {
	if t.head > 1024 && t.head > len(t.q)/2 {
		t.q = t.q[:copy(t.q, t.q[t.head:])]
		t.head = 0
	}
	t.q = append(t.q, trackedInput{p.Key(false), p.Seq, p.SegEnd()})
}

// confirmUpTo handles the peer's answer for the first n inputs. It calls give for those that were
// not answered before, and merges adjacent ranges.
func (t *toLog) confirmUpTo(n uint64, give func(*trackedInput)) error {
	if n < t.done || n-t.done > uint64(len(t.q)-t.head) {
		return fmt.Errorf("the secondary confirms %d frames as logged, of %d sent", n, t.done+uint64(len(t.q)-t.head))
	}
	var in *trackedInput
	for ; t.done < n; t.done++ {
		next := &t.q[t.head]
		t.head++
		if in != nil && in.key == next.key && in.end == next.seq {
			in.end = next.end
			continue
		}
		if in != nil {
			give(in)
		}
		in = next
	}
	if in != nil {
		give(in)
	}
	if t.head == len(t.q) {
		t.q, t.head = t.q[:0], 0
	}
	return nil
}

// owed is input that was acknowledged to clients while this host had the secondary, and that this
// copy has not acknowledged. After a takeover, only this host can deliver it.
type owed struct {
	log   *inputlog.Log // the former secondary's log, in this copy's sequence space
	since int64         // when the takeover happened
}

// owedLongest is how long (ns) after a takeover the first checkpoint waits for the VM to accept
// owed input. A VM that has dropped a connection without a reset never accepts it.
const owedLongest = int64(20e9)

// replayOwedInput injects all input that this copy has not acknowledged, and rewrites the log's
// frames permanently into this copy's sequence space. It sets Proxy.owed if any such input remains,
// because clients may have had it acknowledged.
func (s *secondary) replayOwedInput(p *Proxy) {
	var pd frame.Parsed
	s.log.Promoted()
	s.log.Replay(p.nowMono, func(buf []byte) {
		frame.Parse(buf, &pd)
		s.injectFrame(p, pd.Key(false), &pd, buf)
		p.stats.Replayed++
	})
	p.tapTX.flush(p)
	if s.log.Owed() > 0 {
		p.owed = &owed{s.log, p.nowMono}
	}
}

// retransmitInput injects again the input that no client will retransmit: on a secondary from the
// log, and after a takeover from Proxy.owed.
func (p *Proxy) retransmitInput() {
	if s := p.sec; s != nil && p.role == roleSecondary && !s.inCkpt && !s.inputHeld && s.log.Bytes() > 0 {
		var pd frame.Parsed
		s.log.Again(p.nowMono, func(buf []byte) { s.reinjectFrame(p, &pd, buf) })
	}
	if p.owed == nil {
		return
	}
	n := p.owed.log.Owed()
	late := p.pri != nil && p.pri.arm != nil && p.nowMono-p.owed.since > owedLongest
	if late {
		p.log.Warn().Int("frames", n).Msg("the VM does not accept input that was acknowledged to clients, so that input is dropped")
	}
	if n == 0 || late || p.tapTX == nil {
		p.owed = nil
		if p.pri != nil {
			p.pri.resumeArming()
		}
		return
	}
	p.owed.log.Again(p.nowMono, func(buf []byte) {
		p.tapTX.add(nil, buf, nil)
		p.stats.Replayed++
	})
	p.tapTX.flush(p)
}
