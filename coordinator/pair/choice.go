package pair

import (
	"slices"
	"time"
)

// This file handles the driver's choice of a host for the secondary (Choose and Chosen). The pair
// machine checks the chosen host again, because the facts may have changed meanwhile. chooser.go
// keeps the failures and the waits between attempts.

// handleChosen begins the synchronisation with the host that the driver has chosen, unless
// something now prevents that.
func (m *Machine) handleChosen(ev Chosen) {
	reason := "host " + ev.Peer + " is ready to run a secondary"
	if ev.Reason != "" {
		reason = "host " + ev.Peer + " will run the secondary: " + ev.Reason
	}
	switch {
	case ev.Err != "" && m.cfg.Identity.ExplainParted() != "":
		// The hosts' disks have parted: each has writes that the other lacks, and an operator has
		// to choose. That explains the failure better than the driver's error.
		m.retryChoiceLater(m.cfg.Identity.ExplainParted())
	case ev.Err != "" && ev.HadNoHost && len(m.peers.listReady()) == 0:
		m.retryChoiceLater(m.peers.explainNoneReady())
	case ev.Err != "":
		m.retryChoiceLater("no host can run a secondary: " + ev.Err)
	case !m.choice.asked && !m.autoProtects():
		// Automatic protection has ceased to apply while the copy waited.
	case m.explainCannotProtect() != "":
		m.retryChoiceLater(m.explainCannotProtect())
	case !m.peers.isUp(ev.Peer) || ev.Peer == m.cfg.Self:
		m.retryChoiceLater("host " + ev.Peer + " was chosen to run a secondary and does not answer")
	case m.peers.isStranger(ev.Peer): // that host uses another witness
		m.retryChoiceLater(m.peers.explainStranger(ev.Peer))
	case m.cfg.Identity.CheckTarget(ev.Peer) != "":
		// The history of that host's disks forbids overwriting them.
		m.choice.demote(ev.Peer)
		m.retryChoiceLater(m.cfg.Identity.CheckTarget(ev.Peer))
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

// RenewChoice returns the awaited Choose with the hosts as they are now.
func (m *Machine) RenewChoice() Choose { return m.choice.describe() }

// ExpectsCopy reports whether a secondary is being made here, or a request for one waits.
func (m *Machine) ExpectsCopy() bool { return m.state == Syncing || m.ready.offer.from != "" }

// retryChoiceLater reports why the VM gets no secondary now, and schedules the next attempt.
func (m *Machine) retryChoiceLater(why string) {
	m.choice.failures++
	m.choice.none = true
	m.replaceReason(NotProtected + why)
	m.requests.answer(OpProtect, m.reason)
	m.sendStatus()
	m.clock.set(timerRetry, m.choice.backoff(m.promoting.how))
}

// handleReadyHost handles a host that has become ready to run a secondary. If the last attempt has
// failed, the wait for the next attempt ends, unless protection has failed with this very host.
func (m *Machine) handleReadyHost(host string) {
	if m.state == Unprotected && m.choice.none && m.choice.op == 0 && !slices.Contains(m.choice.failed, host) {
		m.choice.none = false
		m.clock.clear(timerRetry)
	}
}

// repairTime is how long the VM must have been unprotected for a restart of the failed host's colod
// to count as a repair. An earlier restart counts as part of the failure.
const repairTime = 10 * time.Second

// handleRestartedHost handles a restart of colod on another host, as after an operator has repaired
// what kept the secondary from running there. That host's failure is forgotten, so it need not wait
// for the next attempt.
func (m *Machine) handleRestartedHost(host string) {
	if m.state == Unprotected && m.clock.now-m.unprotectedAt >= repairTime {
		m.choice.forgive(host)
	}
}
