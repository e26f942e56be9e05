package compare

import (
	"bytes"

	"colod/internal/frame"
)

// A rule is a Tolerance (tolerance.go), which hides a difference between the copies' output. A
// hidden value stays different inside the copies, and a client may send it back. This file decides
// whether a later divergence in the same flow can be a consequence. The answer goes only into
// counters and reports, and never decides what is released.

// blameRule returns the name of the rule that last hid something in fl since the last checkpoint,
// if d can be a consequence of that, and counts d in the rule's Followed. Otherwise it returns "".
// w has the bytes that differ, or is nil if the secondary's are not at hand.
func (e *Engine) blameRule(fl *flow, d *Divergence, w *window) string {
	tl := fl.tol
	if !tl.wasUsedIn(e.epoch) || !e.mayBeConsequence(fl, d, w) {
		return ""
	}
	e.tolerated[tl.used].Followed++
	return e.cfg.Tolerances[tl.used].Name
}

// wasUsedIn reports whether a rule has hidden something in the flow during that epoch.
func (tl *tolerance) wasUsedIn(epoch uint32) bool { return tl.usedOK && tl.usedEpoch == epoch }

// mayBeConsequence reports whether what the rules have hidden in fl can have caused d.
//
// Without both copies' bytes, a copy that rejects an identifier looks like one that is slow, or
// like one whose number is longer. Then the hidden bytes decide: no client sends a duration back.
func (e *Engine) mayBeConsequence(fl *flow, d *Divergence, w *window) bool {
	isStream, hidIdentifier := fl.key.Kind == frame.KindTCP, !fl.tol.onlyMeasurements
	switch d.Reason {
	case ReasonPayload:
		if w != nil {
			return !isMissedValue(e.cfg.Tolerances, fl.tol.rules, w)
		}
		return !isStream || hidIdentifier // the rules have refused a datagram before its timeout
	case ReasonLength:
		return isStream || hidIdentifier
	case ReasonFlags:
		return true
	case ReasonSilenceSecondary, ReasonSilencePrimary:
		return hidIdentifier && !(isStream && e.isLagging(fl, d))
	}
	return false
}

// isLagging reports whether the stream shows that the silent copy of d is only slow.
func (e *Engine) isLagging(fl *flow, d *Divergence) bool {
	t := &fl.t
	if d.Reason == ReasonSilenceSecondary {
		// The secondary's kernel acknowledges a request, whatever the server makes of it.
		lacksRequest := t.s.ack.Before(t.p.ack) && d.Waited >= int64(e.cfg.AckHold)
		if lacksRequest || d.Len == 0 {
			return true
		}
	}
	isClosing := t.pFIN && t.pFINSeq == t.v || t.sFIN && t.sFINSeq == t.v
	// Without an open request, both copies have begun the same response.
	return fl.asked == 0 && !isClosing
}

// differsOnlyInMeasurements reports whether each difference in w is part of a measurement.
func (w *window) differsOnlyInMeasurements() bool {
	for i := w.from; i < w.to; {
		if w.mine[i] == w.theirs[i] {
			i++
		} else if end := findMeasurementEnd(w.mine, i); end > i {
			i = end
		} else {
			return false
		}
	}
	return true
}

// findMeasurementEnd returns the end of the measurement that has the byte at, or at if there is
// none. A measurement is a decimal fraction, a time of day or a number of milliseconds. The prefix
// of a unit belongs to it, as in "5.80 Mbytes".
func findMeasurementEnd(b []byte, at int) int {
	isPart := func(c byte) bool { return isDigit(c) || c == '.' || c == ':' }
	from := at
	if at >= 2 && b[at-1] == ' ' && bytes.ContainsAny(b[at:at+1], "kKMG") {
		from -= 2
	}
	if !isPart(b[from]) {
		return at
	}
	to := from
	for from > 0 && isPart(b[from-1]) {
		from--
	}
	for to < len(b) && isPart(b[to]) {
		to++
	}
	hasUnit := bytes.HasPrefix(bytes.TrimPrefix(b[to:], []byte(" ")), []byte("ms"))
	if !hasUnit && !bytes.ContainsAny(bytes.Trim(b[from:to], ".:"), ".:") {
		return at
	}
	return max(to, at+1)
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
