package pair

import (
	"slices"
	"time"

	"colod/coordinator/pair/internal/ownership"
)

// This file keeps operators' requests until they are answered, and passes them on to other hosts. A
// request's field from names the host that has forwarded it here, and its field to names the host
// to which this host has passed it on. Both are "" for a request that is made and handled here. An
// answer of "" means success.
//
// A request is an Ask (event.go). Its field step marks one that selection.go has made itself. The
// table operations (ops.go) says for each operation which states fulfil a request (done) or fail it
// (lost), and whether it waits in Stopped until nothing is under way (settles).

// requestQueue holds operators' requests until they are answered.
type requestQueue struct {
	cfg   *Config
	out   *outbox
	owner *ownership.Tracker
	peers *peerSet

	pending []Ask
	// stepAnswer is the answer to the last request that selection.go has made as one of its steps;
	// nil until the answer has come.
	stepAnswer *string
}

// add keeps a request until it is fulfilled or fails.
func (q *requestQueue) add(a Ask) {
	q.pending = append(q.pending, a)
}

// forward sends a request to the primary. It reports whether that was possible.
func (q *requestQueue) forward(a Ask) bool {
	to := q.owner.Record.Primary
	if to == q.cfg.Self || !q.peers.isUp(to) || a.from != "" {
		return false
	}
	q.send(to, a)
	return true
}

// passOn has another host carry a request out, and keeps it until that host replies.
func (q *requestQueue) passOn(to string, a Ask) {
	q.send(to, a)
	if !slices.ContainsFunc(q.pending, func(p Ask) bool { return p.Op == a.Op && p.ID == a.ID }) {
		q.add(a)
	}
	for i, p := range q.pending { // the reply also answers equal pending requests
		if p.Op == a.Op && p.Target == a.Target && p.Force == a.Force && p.from == a.from && p.to == "" {
			q.pending[i].to = to
		}
	}
}

func (q *requestQueue) send(to string, a Ask) {
	q.peers.send(to, Request{Op: a.Op, GraceMS: int64(a.Grace / time.Millisecond), Target: a.Target, Role: a.Role, On: a.On, Force: a.Force, Wished: a.Wished, Orderly: a.Orderly})
}

// addForwarded keeps a forwarded request until the primary replies.
func (q *requestQueue) addForwarded(a Ask) {
	a.to = q.owner.Record.Primary
	q.add(a)
}

// reply answers one request, to the operator here or to the host that forwarded it.
func (q *requestQueue) reply(a Ask, err string) { q.replyWithCause(a, err, CauseOther) }

// replyWithCause is reply for an error whose cause may matter to whoever has asked.
func (q *requestQueue) replyWithCause(a Ask, err string, cause Cause) {
	switch {
	case a.step:
		q.stepAnswer = &err
	case a.ID != 0:
		q.out.emit(Answer{ID: a.ID, Err: err, IsResultUnknown: cause == CauseResultUnknown})
	case a.from != "":
		q.peers.send(a.from, Reply{Op: a.Op, Err: clip(err), Cause: cause})
	}
}

// refuse answers a request that may be pending already, and all equal pending requests.
func (q *requestQueue) refuse(a Ask, why string) {
	if !slices.ContainsFunc(q.pending, func(p Ask) bool { return p.Op == a.Op && p.ID == a.ID }) {
		q.add(a)
	}
	q.answerMatching(func(p Ask) bool { return p.Op == a.Op && p.Force == a.Force && p.from == a.from && p.to == "" }, why)
}

// answer answers all pending requests for an operation.
func (q *requestQueue) answer(op Op, err string) {
	q.answerMatching(func(a Ask) bool { return a.Op == op }, err)
}

func (q *requestQueue) answerMatching(matches func(Ask) bool, err string) {
	q.answerWithCause(matches, err, CauseOther)
}

// answerWithCause answers the pending requests that match, and removes them from the queue.
func (q *requestQueue) answerWithCause(matches func(Ask) bool, err string, cause Cause) {
	kept := q.pending[:0]
	for _, a := range q.pending {
		if matches(a) {
			q.replyWithCause(a, err, cause)
		} else {
			kept = append(kept, a)
		}
	}
	q.pending = kept
}

// answerStart answers all pending requests to start or adopt the VM.
func (q *requestQueue) answerStart(err string) {
	q.answer(OpStart, err)
	q.answer(OpAdopt, err)
}

// refuseAll answers all pending requests with an error.
func (q *requestQueue) refuseAll(why string) {
	for _, a := range q.pending {
		q.reply(a, why)
	}
	q.pending = nil
}

// relayReply answers the requests that were forwarded to a host with that host's reply.
func (q *requestQueue) relayReply(from string, r Reply) {
	q.answerWithCause(func(a Ask) bool { return a.to == from && a.Op == r.Op }, r.Err, r.Cause)
}

// answerTransition answers the requests that succeed or fail by the move to state s. The planner
// answers its own requests. The primary answers forwarded requests, unless it is lost.
func (q *requestQueue) answerTransition(s State, reason string, how How) {
	if len(q.pending) == 0 {
		return
	}
	why := s.Describe(reason)
	for _, o := range operations {
		switch {
		case o.op == OpStart && s == Ready && slices.ContainsFunc(q.pending, func(a Ask) bool { return a.Op == OpStart && a.to != "" }):
			// The host to which the request was passed on has started the VM, and will reply.
		case slices.Contains(o.done, s):
			q.answer(o.op, "")
		case slices.Contains(o.lost, s), s == Stopped && !o.settles:
			q.answer(o.op, why)
		}
	}
	switch {
	case s == Unprotected && how == TakeOver: // this host was the secondary, and has taken over
		q.answer(OpFailover, "")
		q.answer(OpSwitchover, "")
	case s == Unprotected: // the VM has stayed here
		q.answer(OpFailover, why)
	case s == Ready && q.owner.Record.Primary != q.cfg.Self: // the other host has taken over
		q.answer(OpFailover, "")
	}
}

// failForwarded answers the requests that were forwarded to a host that is lost. A secondary keeps
// those for a failover or switchover, because its takeover fulfils them.
func (q *requestQueue) failForwarded(host string, role Role) {
	kept := q.pending[:0]
	for _, a := range q.pending {
		if a.to == host && (role != Secondary || a.Op != OpFailover && a.Op != OpSwitchover) {
			q.replyWithCause(a, "host "+host+" is lost; "+ResultUnknown, CauseResultUnknown)
		} else {
			kept = append(kept, a)
		}
	}
	q.pending = kept
}

// refuseStops refuses the requests to shut the VM down here, if the VM has moved to another host.
// It reports whether there were any.
func (q *requestQueue) refuseStops() (refused bool) {
	if !q.owner.Known || q.owner.Record.Ended || q.owner.Record.Primary == q.cfg.Self {
		return false
	}
	kept := q.pending[:0]
	for _, a := range q.pending {
		if a.to == "" && (a.Op == OpStop || a.Op == OpDelete) {
			q.reply(a, "not stopped: the VM moved to host "+q.owner.Record.Primary+" meanwhile and keeps running there; repeat the command")
			refused = true
		} else {
			kept = append(kept, a)
		}
	}
	q.pending = kept
	return refused
}
