package compare

import "colod/internal/frame"

// This file applies the tolerances, also called rules (tolerance.go), to the engine's flows. A
// digest shows only that a range differs, so the engine opens a doubt and requests the secondary's
// bytes. The rules then decide between a release and a divergence. The agreed position, tcpState.v
// in flow.go, is the sequence number up to which both copies' bytes match.

// maxDoubts bounds the open doubts. Beyond it no rule is tried, so a difference is a divergence.
const maxDoubts = 64

// Tolerated reports one use of a rule.
type Tolerated struct {
	Rule  int           // index in Config.Tolerances
	Key   frame.FlowKey // the flow
	Epoch uint32        // the engine's epoch
	Bytes int           // bytes hidden; for an uncompared datagram, all of them
	Seq   frame.Num     // the start of the examined range
	Again bool          // the range was a retransmission
}

// ToleranceStats counts the uses of one rule since the engine was created.
type ToleranceStats struct {
	// Uses counts the ranges and datagrams in which the rule has hidden something.
	Uses uint64
	// Bytes counts the hidden bytes.
	Bytes uint64
	// Followed counts the divergences that can be a consequence of what the rule has hidden in the
	// same flow since the last checkpoint. They suggest that it hides more than it should.
	Followed uint64
}

// doubt is a difference that a rule may tolerate. The rules are applied once the secondary's bytes
// have arrived.
type doubt struct {
	id    uint32 // the ID of the request for these bytes; 0 if none is open
	epoch uint32 // the epoch of the request; the doubt is void in another
	sid   uint32 // the flow's number then; the doubt is void if that changes
	s     span   // the differing range of a stream
	index uint64 // the index of the secondary's datagram
	f     *Frame // the primary's datagram
}

// tolerance is the state of a flow to which rules apply.
type tolerance struct {
	// rules holds the indexes in Config.Tolerances of the flow's Header and Pattern rules.
	rules []int
	// uncompared is the index of the flow's Uncompared rule, or -1.
	uncompared int
	// data is the doubt at the agreed position, or about a datagram.
	data doubt
	// again is the doubt about a retransmission.
	again doubt
	// refused is the last pair of datagrams that no rule covered. It is not tried again.
	refused doubt
	// used is the index of the rule that was used last.
	used int
	// usedEpoch is the epoch of that use.
	usedEpoch uint32
	// usedOK is set if used and usedEpoch are valid.
	usedOK bool
	// onlyMeasurements is set if the rules have hidden only measurements in usedEpoch. It decides
	// no verdict, so a snapshot can do without it.
	onlyMeasurements bool `snapshot:"-"`
}

// selectRules returns the state for the rules that apply to the flow with key k, or nil if none
// does.
func (e *Engine) selectRules(k *frame.FlowKey) *tolerance {
	var tl *tolerance
	for i := range e.cfg.Tolerances {
		r := &e.cfg.Tolerances[i]
		if !r.appliesTo(k) {
			continue
		}
		if tl == nil {
			tl = &tolerance{uncompared: -1}
		}
		if r.Uncompared {
			tl.uncompared = i
		} else {
			tl.rules = append(tl.rules, i)
		}
	}
	return tl
}

// SetTolerances replaces the rules and resets their counters, for example to replay a recording
// with other rules.
func (e *Engine) SetTolerances(rules []Tolerance) {
	e.cfg.Tolerances, e.tolerated = rules, nil
	clear(e.doubts)
	for _, fl := range e.ring {
		fl.tol = e.selectRules(&fl.key)
	}
}

// Tolerances returns the counters of the rules, in the order of Config.Tolerances.
func (e *Engine) Tolerances() []ToleranceStats { return append([]ToleranceStats(nil), e.tolerated...) }

// isDoubtOpen reports whether the answer to d is still relevant.
func (e *Engine) isDoubtOpen(fl *flow, d *doubt) bool {
	return d.id != 0 && d.epoch == e.epoch && d.sid == fl.sid && !fl.dead
}

// awaitsRules reports whether the agreed position of fl waits for a doubt to be settled.
func (e *Engine) awaitsRules(fl *flow) bool { return fl.tol != nil && e.isDoubtOpen(fl, &fl.tol.data) }

// openDoubt requests the secondary's bytes for d. It returns false if too many doubts are open.
func (e *Engine) openDoubt(fl *flow, d *doubt, a Ask) bool {
	if len(e.doubts) >= maxDoubts {
		return false
	}
	e.nextID++
	d.id, d.epoch, d.sid = e.nextID, e.epoch, fl.sid
	a.ID = d.id
	if e.doubts == nil {
		e.doubts = make(map[uint32]*flow)
	}
	e.doubts[d.id] = fl
	e.sendMessage(Message{Kind: MessageAskRaw, Ask: a})
	return true
}

// doubtRange opens a doubt about the differing range s, in place of a divergence. It returns false
// if the rules cannot help.
func (e *Engine) doubtRange(fl *flow, s span) bool {
	if len(fl.tol.rules) == 0 || fl.broken == e.round {
		return false
	}
	d := &fl.tol.data
	if s.seq != fl.t.v {
		d = &fl.tol.again
		if e.isDoubtOpen(fl, d) {
			return true // one retransmission at a time; settleRetransmission asks again
		}
	} else if e.isDoubtOpen(fl, d) {
		return d.s == s
	}
	*d = doubt{s: s}
	return e.openDoubt(fl, d, Ask{Flow: fl.sid, Seq: s.seq, Len: s.n})
}

// expireDoubt closes the flow's doubts when their answer is overdue. It returns true if it has
// reported the doubted range of a stream as a divergence.
func (e *Engine) expireDoubt(now int64, fl *flow) bool {
	for _, d := range [2]*doubt{&fl.tol.data, &fl.tol.again} {
		if !e.isDoubtOpen(fl, d) {
			continue
		}
		delete(e.doubts, d.id)
		s := d.s
		*d = doubt{}
		if fl.key.Kind != frame.KindTCP {
			continue
		}
		if id := e.reportMismatch(now, fl, s, nil); id != 0 {
			e.sendMessage(Message{Kind: MessageAskRaw, Ask: Ask{Flow: fl.sid, Seq: s.seq, Len: s.n, ID: id}})
		}
		return true
	}
	return false
}

// settleDoubt handles raw if it answers a doubt, and reports whether it does.
func (e *Engine) settleDoubt(now int64, raw *Raw) bool {
	fl := e.doubts[raw.ID]
	if fl == nil {
		return false
	}
	delete(e.doubts, raw.ID)
	for _, slot := range [2]*doubt{&fl.tol.data, &fl.tol.again} {
		if slot.id != raw.ID {
			continue
		}
		d := *slot
		live := e.isDoubtOpen(fl, slot)
		*slot = doubt{}
		switch {
		case !live || e.holding:
		case fl.key.Kind != frame.KindTCP:
			e.settleDatagram(now, fl, &d, raw.Data)
		case slot == &fl.tol.data:
			e.settleData(now, fl, d.s, raw)
		default:
			e.settleRetransmission(now, fl, d.s, raw)
		}
	}
	return true
}

// settleData applies the rules to a range at the agreed position.
func (e *Engine) settleData(now int64, fl *flow, s span, raw *Raw) {
	t := &fl.t
	end := s.seq.Add(s.n)
	if !t.known || t.v != s.seq || t.findHeldEndUpTo(end).Before(end) {
		e.advanceStream(now, fl) // the position has moved in the meantime
		return
	}
	w := e.buildHeldWindow(t, s, raw.Data)
	if first, ok := e.applyRules(fl, w, s, false); !ok {
		e.reportUntolerated(now, fl, s, raw, w, first)
		return
	}
	t.v = end
	e.releaseAgreed(now, fl)
	e.swait.stopTimerLazily(fl)
	e.advanceStream(now, fl)
	e.releaseCommonAck(now, fl, false)
	e.updateSecondaryTimer(now, fl)
}

// settleRetransmission applies the rules to a retransmitted segment.
func (e *Engine) settleRetransmission(now int64, fl *flow, s span, raw *Raw) {
	t := &fl.t
	for i := range t.again.len() {
		f := *t.again.at(i)
		if findRetransmitSpan(t, f) != s {
			continue
		}
		off := f.P.Payload + int(s.seq-f.P.Seq)
		w := buildWindow(f.Buf[f.P.Payload:f.P.End], off-f.P.Payload, int(s.n), raw.Data)
		if w != nil {
			w.starts = append(w.starts, 0)
		}
		if first, ok := e.applyRules(fl, w, s, true); !ok {
			e.reportUntolerated(now, fl, s, raw, w, first)
			return
		}
		t.again.remove(i)
		e.unholdFrame(f)
		e.releaseSegment(now, fl, f, f.link.start, f.link.end, true, true, WhyAgreed)
		break
	}
	for i := range t.again.len() { // the digests that arrived meanwhile were ignored
		(*t.again.at(i)).link.index = 0
	}
	e.requestRetransmitDigests(fl)
}

// reportUntolerated reports the difference in s with its exact position, because the secondary's
// bytes are at hand. The bytes before offset first are equal or tolerated.
func (e *Engine) reportUntolerated(now int64, fl *flow, s span, raw *Raw, w *window, first int) {
	if id := e.reportMismatch(now, fl, s, w); id != 0 {
		e.locateDifference(&Raw{ID: id, Flow: raw.Flow, Seq: raw.Seq, Data: raw.Data}, first)
	}
}

// buildHeldWindow returns the window for the range s. Its context is the primary's held payload
// before s.
func (e *Engine) buildHeldWindow(t *tcpState, s span, theirs []byte) *window {
	var all []byte
	var starts []int
	var at, next frame.Num // the start and the end of all
	end := s.seq.Add(s.n)
	for i := range t.held.len() {
		f := *t.held.at(i)
		p := &f.P
		if p.Seq.AtLeast(end) {
			break
		}
		from := p.Payload
		switch {
		case len(all) == 0:
			at = p.Seq
			starts = append(starts, 0)
		case p.Seq.After(next):
			return nil // impossible, because all of the range is held
		default:
			if p.Seq == next {
				starts = append(starts, len(all))
			}
			from += int(uint32(next - p.Seq))
		}
		if from < p.End {
			all = append(all, f.Buf[from:p.End]...)
		}
		next = at.Add(uint32(len(all)))
	}
	if len(all) == 0 || s.seq.Before(at) || next.Before(end) {
		return nil
	}
	from := int(s.seq - at)
	w := buildWindow(all[:from+int(s.n)], from, int(s.n), theirs)
	if w != nil {
		w.starts = starts
	}
	return w
}

// buildWindow returns a window over mine in which theirs replaces [from, from+n). It returns nil if
// theirs has another length.
func buildWindow(mine []byte, from, n int, theirs []byte) *window {
	if len(theirs) != n || from < 0 || from+n > len(mine) {
		return nil
	}
	other := append([]byte(nil), mine...)
	copy(other[from:], theirs)
	return &window{mine: mine, theirs: other, from: from, to: from + n}
}

// applyRules reports whether the rules of fl cover all differences in w, and if so counts their
// use. If not, first is the offset in s of the first uncovered difference.
func (e *Engine) applyRules(fl *flow, w *window, s span, again bool) (first int, ok bool) {
	if w == nil {
		return 0, false
	}
	by, first, ok := coverDifferences(e.cfg.Tolerances, fl.tol.rules, w)
	if !ok {
		return first, false
	}
	tl := fl.tol
	tl.onlyMeasurements = (tl.onlyMeasurements || !tl.wasUsedIn(e.epoch)) && w.differsOnlyInMeasurements()
	for i, n := range by {
		if n > 0 {
			e.countRuleUse(fl, tl.rules[i], n, s.seq, again)
		}
	}
	return 0, true
}

// countRuleUse counts and reports that a rule has hidden n bytes.
func (e *Engine) countRuleUse(fl *flow, rule, n int, seq frame.Num, again bool) {
	tl := fl.tol
	tl.used, tl.usedEpoch, tl.usedOK = rule, e.epoch, true
	if e.tolerated == nil {
		e.tolerated = make([]ToleranceStats, len(e.cfg.Tolerances))
	}
	e.tolerated[rule].Uses++
	e.tolerated[rule].Bytes += uint64(n)
	e.out.Tolerated = append(e.out.Tolerated, Tolerated{Rule: rule, Key: fl.key, Epoch: e.epoch, Bytes: n, Seq: seq, Again: again})
}

// releaseUncompared releases a datagram of the primary if an Uncompared rule applies, and reports
// whether it did.
func (e *Engine) releaseUncompared(now int64, fl *flow, f *Frame) bool {
	if fl.tol.uncompared < 0 {
		return false
	}
	from, to, _ := selectCompared(f.Buf, &f.P)
	e.countRuleUse(fl, fl.tol.uncompared, to-from, 0, false)
	e.releaseFrame(now, f, WhyUncompared)
	return true
}

// skipUncompared ignores a datagram of the secondary if an Uncompared rule applies, and reports
// whether it did. The next watermark lets the describer free it.
func (e *Engine) skipUncompared(fl *flow, index uint64) bool {
	if fl.tol.uncompared < 0 {
		return false
	}
	e.markDatagram(fl, index)
	return true
}

// doubtDatagram requests the bytes of a datagram of the secondary that may be the twin of the first
// unmatched held one.
func (e *Engine) doubtDatagram(fl *flow) {
	d, tl := &fl.d, fl.tol
	if len(tl.rules) == 0 || e.isDoubtOpen(fl, &tl.data) {
		return
	}
	for i := range min(d.held.len(), maxTries) {
		f := *d.held.at(i)
		if f.link.agreed {
			continue
		}
		from, to, meta := selectCompared(f.Buf, &f.P)
		for j := range min(d.said.len(), maxTries) {
			s := d.said.at(j)
			if !e.envelopesAgree(f.link.envelope, s.envelope) {
				continue
			}
			if int(s.n) != to-from || s.meta != meta || tl.refused.f == f && tl.refused.index == s.index && tl.refused.epoch == e.epoch {
				continue
			}
			tl.data = doubt{index: s.index, f: f}
			if !e.openDoubt(fl, &tl.data, Ask{Flow: s.flow, Index: s.index}) {
				tl.data = doubt{}
			}
			return
		}
		return
	}
}

// settleDatagram applies the rules to a pair of datagrams. Either may have found another twin in
// the meantime.
func (e *Engine) settleDatagram(now int64, fl *flow, q *doubt, theirs []byte) {
	d := &fl.d
	var f *Frame
	for i := range d.held.len() {
		if g := *d.held.at(i); g == q.f && !g.link.agreed {
			f = g
		}
	}
	at := -1
	for i := range d.said.len() {
		if d.said.at(i).index == q.index {
			at = i
		}
	}
	if f == nil || at < 0 {
		e.doubtDatagram(fl)
		return
	}
	from, to, _ := selectCompared(f.Buf, &f.P)
	w := buildWindow(f.Buf[from:to], 0, to-from, theirs)
	if _, ok := e.applyRules(fl, w, span{}, false); !ok {
		fl.tol.refused = doubt{f: f, index: q.index, epoch: e.epoch}
		return
	}
	f.link.agreed, f.link.index = true, q.index
	d.said.remove(at)
	e.npieces--
	e.releaseAgreedDatagrams(now, fl)
	e.doubtDatagram(fl)
	e.updateSecondaryTimer(now, fl)
}
