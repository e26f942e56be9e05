package driver

import (
	"sync/atomic"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver/qemucheck"
	"colod/coordinator/health/events"
	"colod/coordinator/health/timeline"
	"colod/coordinator/pair"
)

// This file writes what happens to the VM into the host's timeline, in sentences for people. It
// also publishes the events that are not changes of state.
//
// The timeline is the list that colod events shows. The narrator (package events) watches the pair
// machine's steps, and turns them into facts, from which the timeline's sentences are made.

// teller is the part of a driver that writes the timeline, and the events that are not changes of
// state. It runs on the loop.
type teller struct {
	d        *Driver
	narrator events.Narrator
	// faults counts the narrator's facts that report a fault. Any goroutine may read it.
	faults atomic.Uint64
}

// record writes a fact of the narrator into the timeline, and counts it if it reports a fault.
func (t *teller) record(at time.Time, f timeline.Fact) {
	if isFault(f) {
		t.faults.Add(1)
	}
	t.d.network.Record(at, f)
}

// isFault reports whether a fact counts as a fault. All warnings do, except three. Blocked is a
// part of another fault. A reboot changes no role. Stopped follows a request, even if the VM had to
// be killed for it.
func isFault(f timeline.Fact) bool {
	return timeline.Describe(f).Level == timeline.Warning &&
		f.Kind != timeline.Blocked && f.Kind != timeline.Rebooted && f.Kind != timeline.Stopped
}

// say logs and publishes a note that is not a change of the VM's state. It is called on the loop.
func (d *Driver) say(text string) {
	d.teller.tell(timeline.Fact{Kind: timeline.Note, Detail: text}, text)
}

// tell is like say, for a fact that has a sentence of its own in the timeline.
func (t *teller) tell(f timeline.Fact, reason string) {
	d := t.d
	d.log.Info().Msg(reason)
	now, state := time.Now(), d.loop.machine.State().String()
	f.VM, f.Host = d.cfg.Name, d.host
	d.network.Record(now, f)
	d.publish(api.Event{
		Time: now, Pair: d.cfg.Name, From: state, State: state, Role: d.loop.machine.Role().String(),
		Generation: d.loop.machine.Record().Generation, Reason: reason,
	}, false)
}

// open must be called before the driver's context is given to its parts.
func (t *teller) open(d *Driver) {
	t.d = d
	d.ctx = timeline.Attach(d.ctx, func(f timeline.Fact, raw string) { d.loop.box.post(func() { t.tell(f, raw) }) })
	t.narrator.VM, t.narrator.Self, t.narrator.HasLeft = d.cfg.Name, d.host, d.network.HasLeft
}

// narrate writes the sentences for a step of the pair machine. It runs before the step's actions,
// so that the other host has the cause of a loss before it learns of the loss.
func (t *teller) narrate(ev pair.Event, actions []pair.Action) {
	d := t.d
	now, m := time.Now(), d.loop.machine
	for _, f := range t.narrator.Step(now, m, ev, actions) {
		t.record(now, f)
	}
	for _, a := range actions {
		if send, ok := a.(pair.Send); ok {
			if session, cause := t.narrator.ExplainLoss(m, ev, send.Msg); cause != "" {
				d.network.Send(send.To, d.cfg.Name, qemucheck.NoticeKind, qemucheck.Notice{Session: session, Cause: cause})
			}
		}
	}
	if down, ok := ev.(pair.PeerDown); ok {
		d.watchers.Go(func() { // a takeover must not wait for the heartbeat process
			last := d.network.FindLastHeartbeat(down.Peer)
			d.loop.box.post(func() {
				if f, at, ok := t.narrator.TakeSilence(down.Peer, last); ok {
					t.record(at, f)
				}
			})
		})
	}
}
