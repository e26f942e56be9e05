package pair

import (
	"slices"
	"time"

	"colod/internal/util/wiretext"
)

// chosen begins the synchronisation with the node that was chosen.
func (m *Machine) chosen(ev Chosen) {
	reason := ev.Peer + " is ready to run a secondary"
	if ev.Reason != "" {
		reason = ev.Peer + " will run the secondary: " + ev.Reason
	}
	switch {
	case ev.Err != "" && m.cfg.Identity.ExplainParted() != "":
		m.notChosen(m.cfg.Identity.ExplainParted())
	case ev.Err == wiretext.NoHostReady && len(m.peers.listReady()) == 0:
		m.notChosen(m.peers.explainNoneReady())
	case ev.Err != "":
		m.notChosen("no host can run a secondary: " + ev.Err)
	case m.cannotProtect() != "":
		m.notChosen(m.cannotProtect())
	case !m.peers.isUp(ev.Peer) || ev.Peer == m.cfg.Self:
		m.notChosen(ev.Peer + " was chosen to run a secondary and does not answer")
	case m.peers.isStranger(ev.Peer):
		m.notChosen(m.peers.explainStranger(ev.Peer))
	case m.cfg.Identity.CheckTarget(ev.Peer) != "":
		m.choice.demote(ev.Peer)
		m.notChosen(m.cfg.Identity.CheckTarget(ev.Peer))
	case m.choice.asked:
		m.toSyncing(ev.Peer, "asked for by an operator; "+reason)
		m.syncing.why = ev.Reason
	default:
		m.toSyncing(ev.Peer, reason)
		m.syncing.why = ev.Reason
	}
}

// notChosen tries again later.
func (m *Machine) notChosen(why string) {
	m.choice.failures++
	m.choice.none = true
	m.reason = wiretext.NotProtected + why
	m.requests.answer(OpProtect, m.reason)
	m.sendStatus()
	m.clock.set(timerRetry, m.choice.backoff(m.promoting.how))
}

// nowReady: the node has become ready. After a failure it need not wait for
// the next attempt, unless it was the one that failed.
func (m *Machine) nowReady(node string) {
	if m.state == Solo && m.choice.none && m.choice.op == 0 && !slices.Contains(m.choice.failed, node) {
		m.choice.none = false
		m.clock.clear(timerRetry)
	}
}

// repairTime is how long after a failure a new start of the failed node's colod is not a part of that failure, but a repair.
const repairTime = 10 * time.Second

// startedAnew: colod on a node was started again, as after an operator has repaired what kept the secondary from running there. It need
// not wait for the next attempt.
func (m *Machine) startedAnew(node string) {
	if m.state == Solo && m.clock.now-m.soloAt >= repairTime {
		m.choice.forgive(node)
	}
}
