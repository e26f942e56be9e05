package pair

import (
	"slices"
	"time"

	"colod/internal/wiretext"
)

// chosen begins the synchronisation with the node that was chosen.
func (m *Machine) chosen(ev Chosen) {
	reason := "host " + ev.Peer + " is ready to run a secondary"
	if ev.Reason != "" {
		reason = "host " + ev.Peer + " will run the secondary: " + ev.Reason
	}
	switch {
	case ev.Err != "" && m.cfg.Identity.ExplainParted() != "":
		m.notChosen(m.cfg.Identity.ExplainParted())
	case ev.Err != "" && ev.HadNoHost && len(m.peers.listReady()) == 0:
		m.notChosen(m.peers.explainNoneReady())
	case ev.Err != "":
		m.notChosen("no host can run a secondary: " + ev.Err)
	case !m.choice.asked && !m.autoProtects(): // it has changed while the copy waited
	case m.cannotProtect() != "":
		m.notChosen(m.cannotProtect())
	case !m.peers.isUp(ev.Peer) || ev.Peer == m.cfg.Self:
		m.notChosen("host " + ev.Peer + " was chosen to run a secondary and does not answer")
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

// AwaitsChoice reports whether the answer to a Choose still counts.
func (m *Machine) AwaitsChoice(op uint64) bool { return op != 0 && m.choice.op == op }

// RenewChoice returns the awaited Choose with the nodes as they are now.
func (m *Machine) RenewChoice() Choose { return m.choice.describe() }

// ExpectsCopy reports whether a secondary is being made here, or a request for one waits.
func (m *Machine) ExpectsCopy() bool { return m.state == Syncing || m.standby.offer.from != "" }

// notChosen tries again later.
func (m *Machine) notChosen(why string) {
	m.choice.failures++
	m.choice.none = true
	m.replaceReason(wiretext.NotProtected + why)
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
