package registry

import (
	"fmt"
	"path/filepath"
	"slices"
)

// This file is the one place for the features that hosts announce to each other in [Node.Answers].
//
// e72ed8ef is the oldest release of colod that another host may run. A host of that release asks
// for each of requiredFeatures before it uses the feature, so this colod announces them all. Such a
// host also wants "tries" in the facts message. This colod asks only whether a host has all of
// them, in [Node.ExplainTooOld].
//
// A feature that e72ed8ef lacks is negotiated here and nowhere else: it gets a constant in this
// file, [Features] announces it, and a method of [Node] in this file asks for it. All of that can
// be deleted when e72ed8ef is no longer supported.
//
// The envelope in a frame's descriptor needs no announcement, because it travels in fields that
// e72ed8ef ignores and leaves 0 (proxy/wire.go). With such a host in either role, envelopes are not
// compared. The field peerOmitsEnvelopes of compare.Engine can be deleted with the rest. The data
// paths agree in their greeting whether an unchanged envelope is left out (offersOmit in proxy).
//
// pair.Prepare.CDSamples needs no announcement either. It is a field that e72ed8ef ignores and does
// not send. With such a host in either role, CD images are compared by their size only.
//
// A probe of the other host's disks needs no announcement. e72ed8ef ignores the field Probe of the
// request, only flushes its images, and replies without that field (storage/stall.go). A primary
// then leaves a hung disk only after a checkpoint has got stuck. storage.errOnlyFlushed can be
// deleted with the rest. Likewise, e72ed8ef takes the reservation for a regular comparison for a
// flush, and so is never busy.
//
// The link between two hosts rests only while the other host's beats have the field Steady, which
// e72ed8ef ignores and does not send (peer/link.go). Such a host gets a beat in every interval.
//
// The pair machine is pure, and so does not see [Node.Answers]. It learns from a VM's status
// whether the other host spares a VM that is slow to shut down. pair.Status.KnowsOrderly and its
// one reader, explainKill, can be deleted with the rest too.

// requiredFeatures, and rollCall, are the features that every host of e72ed8ef announces.
var requiredFeatures = [...]string{
	"console", "screen", "backup", "disks", "verify", "snapshots", "restore", "overview", "witness",
	"site", "description", "turns", "any-host", "relay",
	"differences-2", "differences-ahead-1", "equal-pages-1", "early-checkpoints-1", "qemu-notices-1",
	"disk-removal", "entries", "hosts", "host-removal", "timeline-1", "live-settings", "run-ahead-1",
	"machine-traits", "test-bridge",
}

// announces reports whether the host is known to have a feature, and lacks whether it is known not
// to have it. Both are false for nil, which is a host that has not described itself.
func (n *Node) announces(feature string) bool { return n != nil && slices.Contains(n.Answers, feature) }
func (n *Node) lacks(feature string) bool     { return n != nil && !n.announces(feature) }

// rollCall is announced by a host that writes signs of life to the witness.
const rollCall = "roll-call-1"

// accessEnds is announced by a host that knows API tokens that expire, and revoked certificates.
const accessEnds = "access-ends-1"

// KnowsAccessEnds reports whether the host that n describes accepts a token that expires, and
// refuses a revoked certificate. An older host does neither.
func (n *Node) KnowsAccessEnds() bool { return n.announces(accessEnds) }

// Features returns the features that this colod announces.
func Features() []string {
	return slices.Concat(requiredFeatures[:], []string{rollCall, accessEnds, trialScreen, agentPort, newAuthorities, exec})
}

// agentPort is announced by a host that gives a secondary the port for the guest agent
// (hardware.Traits.AgentPort).
const agentPort = "agent-port-1"

// LacksAgentPort reports whether the host that n describes is known to lack that feature. The file
// coordinator/peer/agent_port.go can be deleted with this method.
func (n *Node) LacksAgentPort() bool { return n.lacks(agentPort) }

// LocateAgentPortNote returns the path of an empty file in a host's state directory. The file
// exists if the named other host had that feature when it was last seen.
func LocateAgentPortNote(stateDir, host string) string {
	return filepath.Join(stateDir, "agent-port-"+host)
}

// newAuthorities is announced by a host that takes part in a replacement of the certificate
// authorities.
const newAuthorities = "new-authorities-1"

// ReplacesAuthorities reports whether the host that n describes takes part in a replacement of the
// certificate authorities.
func (n *Node) ReplacesAuthorities() bool { return n.announces(newAuthorities) }

// HasRollCall reports whether the host that n describes writes signs of life, so that their absence
// means something. n is nil for a host that has not described itself.
func (n *Node) HasRollCall() bool { return n.announces(rollCall) }

// ExplainTooOld says why no protection may begin with the host that n describes, and what to do.
// It returns "" if the host has all required features. n is nil for a host that has not described
// itself, and such a host is not too old.
//
// A host that is too old stays connected, and its heartbeats count, so that no host takes it for
// lost. Only a new copy of a VM is refused, to that host and from it.
func (n *Node) ExplainTooOld() string {
	for _, feature := range requiredFeatures {
		if n.lacks(feature) {
			return fmt.Sprintf("host %s has colod %s, which is too old: upgrade that host to e72ed8ef first", n.Name, n.Colod)
		}
	}
	return ""
}

// trialScreen is announced by a host that gives the VM of a trial the screen that it is described
// with.
const trialScreen = "trial-screen-1"

// GivesTrialScreen reports whether the host that n describes has that feature. n may be nil.
func (n *Node) GivesTrialScreen() bool { return n.announces(trialScreen) }

// exec is announced by a host that runs commands in its VMs.
const exec = "exec-1"

// LacksExec reports whether the host that n describes is known to lack that feature. n may be nil.
func (n *Node) LacksExec() bool { return n.lacks(exec) }
