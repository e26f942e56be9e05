package compare

// This file keeps an older rule of patience, for the replay of recordings. The patience is how long
// the engine still holds a frame after it has evidence that the secondary will not send the same
// (evidence.go). A recording's layout is the version of its saved engine state (layout.go).
//
// In a recording with layoutEvidence, the patience counts from the start of the evidence, even
// while the VM serves other clients. An engine that is restored from such a recording is hasty, and
// decides in the same way.

// With evidenceCrossed, a hasty engine also ends a wait when both requests are queuedFactor
// patiences old, and the evidence has lasted for 1/queuedPart of the patience.
const (
	queuedFactor = 3
	queuedPart   = 8
)

// computeHastyDue is computeDue for evidenceCrossed.
func (e *Engine) computeHastyDue(f *Frame, since, lasts int64) int64 {
	a, b := f.link.fl.asked, e.swait.head.asked
	if a == 0 || b == 0 {
		return since + lasts
	}
	return min(max(max(a, b, e.resumed)+queuedFactor*lasts, since+lasts/queuedPart), since+lasts)
}
