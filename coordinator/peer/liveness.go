package peer

import "time"

// A frame here is one unit on the control connection to another host, such as a heartbeat, and not
// an Ethernet frame. That connection "rests" while UDP heartbeats show that both hosts are alive.
// It then carries only one heartbeat per restEvery (link.go).

// liveness decides from the times of received frames whether the other host
// is lost. It is pure; times come in.
//
// Silence counts only while this host itself was awake: between two calls of look at most maxStep
// is added. A host that was paused, or whose processor was taken away, would otherwise blame its
// peer for its own sleep, before it has read what had arrived meanwhile.
type liveness struct {
	timeout time.Duration
	maxStep time.Duration

	silence time.Duration
	looked  time.Duration // time of the last look
	heard   time.Duration // time of the last frame
	lost    bool
}

func newLiveness(interval, timeout, now time.Duration) *liveness {
	return &liveness{timeout: timeout, maxStep: interval, looked: now}
}

// noteFrame notes that a frame has arrived.
func (l *liveness) noteFrame(now time.Duration) {
	l.silence, l.heard = 0, now
	l.lost = false
}

// endRest advances the time to now, after a wait that was meant to last for restEvery at most. If it
// has lasted longer, this host was not awake, and the wait is left to look.
func (l *liveness) endRest(now time.Duration) {
	if now-l.looked <= restEvery+l.maxStep {
		l.silence += max(now-max(l.looked, l.heard), 0)
		l.looked = now
	}
}

// isTimely reports whether the silence is no longer than that of a peer which rests.
func (l *liveness) isTimely() bool { return l.silence <= restEvery+l.maxStep }

// forgiveRest takes the time for which the peer was allowed to rest out of the silence.
func (l *liveness) forgiveRest() { l.silence = max(l.silence-restEvery, 0) }

// look advances the time to now. It reports true once, when the silence reaches the timeout.
func (l *liveness) look(now time.Duration) bool {
	step := min(now-l.looked, l.maxStep)
	l.looked = now
	if l.lost {
		return false
	}
	l.silence += step
	l.lost = l.silence >= l.timeout
	return l.lost
}
