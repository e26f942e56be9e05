package pair

import (
	"fmt"
	"time"

	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/restart"
)

// This file carries out an operator's choice between two hosts' disks, and passes a start on to the
// host that has the VM's present disks.
//
// Each host keeps a history of its disks (package identity). Two histories have parted if each host
// has writes that the other lacks. An ownership record is stale if the witness went back to an
// older one. A wish is a stored request to restart the VM (wish.go), and Ask.Wished marks a step of
// such a restart. Disks.Judge returns the state of the local images: Lost is why they may be
// outdated, and Useless says that nothing can boot from them. Restored says that they are other
// files, but that no host is known to have better ones.
//
// Terms and names from other files:
//   - m.qemu is the local QEMU (local_qemu.go). Its id is 0 if there is none. Fields such as
//     launching and ending have the number of an action that is under way, or 0.
//   - m.admit handles a request as if an operator had made it. An Ask with step is made by this
//     file, and its answer arrives in m.requests.stepAnswer.
//   - m.hold.settings says why the VM's settings forbid a start on this host, or is "" (hold.go).
//   - A drained host (m.drain.on) refuses secondaries and planned moves, because an operator is
//     emptying it (drain.go).

// selection decides on which host's disks the VM continues. There are two cases. After the
// histories of the hosts' disks have parted, an operator chooses a host (identity.OpChoose). That
// host has the VM shut down where it runs, and starts it from its own disks. And if a stopped VM is
// to start on a host that lacks its present disks, forwardStart passes the request on.
type selection struct {
	m        *Machine
	step     selectStep
	deadline time.Duration // until when the VM's shutdown must show in the ownership record
}

// selectStep is the step that an operator's choice has reached on the chosen host.
type selectStep uint8

const (
	selectNone     selectStep = iota
	selectStopping            // the other host shuts the VM down
	selectStopped             // waiting for the ownership record to show the shutdown
	selectStarting            // the VM is started from the disks here
)

// begin accepts an operator's choice, or passes it on to the chosen host. It returns why it cannot,
// or "".
func (s *selection) begin(a Ask) string {
	m := s.m
	switch targetStatus := m.peers.lastStatus(a.Target); {
	case a.Target == m.cfg.Self:
	case m.peers.by[a.Target] == nil:
		return "name the host whose disks are to be kept: one of " + m.peers.listHosts()
	case targetStatus == nil || !m.peers.isUp(a.Target) || a.from != "":
		return "host " + a.Target + " does not answer, so its disks cannot be used"
	case m.isPrimaryOutside(a.Target) && m.explainKill(a, a.Target) != "":
		return m.explainKill(a, a.Target)
	default:
		m.requests.passOn(a.Target, a)
		return ""
	}
	switch {
	case s.step != selectNone: // this request shares the answer of the choice under way
	case !m.cfg.Identity.NeedsChoice():
		return "there is nothing to choose: the disks of host " + m.cfg.Self + " have not parted from those of another host"
	case m.qemu.id != 0 && m.role == Primary: // the VM runs from the chosen disks already
		m.requests.add(a)
		s.finish("")
		return ""
	case m.qemu.id != 0 && m.state != Protected && m.state != Checkpointing:
		return m.explainBusy()
	case m.qemu.id != 0:
		return "host " + m.cfg.Self + " has the same disks as host " + m.owner.Record.Primary + ", which runs the VM: choose that host"
	case m.disks.Judge().Useless: // refuse before the VM is shut down for unusable disks
		return "the VM cannot be started on host " + m.cfg.Self + ": " + m.disks.Judge().Lost
	case m.hold.settings != "" && !m.hold.overruled:
		return "the VM cannot be started on host " + m.cfg.Self + ": " + m.hold.settings
	case m.owner.WitnessDown && !m.owner.IsStale():
		return "the witness does not answer, so the VM cannot be started on host " + m.cfg.Self
	case m.explainKill(a, m.peers.findPrimary()) != "":
		return m.explainKill(a, m.peers.findPrimary())
	case m.peers.findPrimary() != "":
		s.step, m.requests.stepAnswer = selectStopping, nil
		// The stored restart (see wish.go) outlives this request. If this host cannot complete the
		// choice, the VM runs again where it ran.
		m.wish.learn(&restart.Wish{Rev: m.wish.Rev + 1, Stage: restart.Await, Generation: m.owner.Record.Generation, Why: restart.Choice, Host: m.cfg.Self, Grace: a.Grace})
		m.wish.publishView()
		m.requests.passOn(m.peers.findPrimary(), Ask{Op: OpStop, Grace: a.Grace, Orderly: a.Orderly, Wished: true, step: true})
	default:
		s.startHere()
	}
	m.requests.add(a)
	return ""
}

// isPrimaryOutside reports whether the VM runs, on any host but the given one.
func (m *Machine) isPrimaryOutside(host string) bool {
	primary := m.peers.findPrimary()
	return m.role == Primary || primary != "" && primary != host
}

// startHere forces a start of the VM from the disks here, even against a stale ownership record.
func (s *selection) startHere() {
	m := s.m
	a := Ask{Op: OpStart, Force: true, step: true}
	s.step, m.requests.stepAnswer = selectStarting, nil
	if !s.isBlockedByStaleRecord() {
		m.admit(a)
	} else if why := m.startFromLocalDisks(a); why != "" {
		m.requests.reply(a, why)
	}
}

// isBlockedByStaleRecord reports whether this host waits in Idle without a QEMU, while the witness
// has a stale ownership record. An ordinary start is refused in most waits of Idle, so startHere
// then bypasses askStart.
func (s *selection) isBlockedByStaleRecord() bool {
	return s.m.state == Idle && s.m.owner.IsStale() && s.isKnownToHaveNoQEMU()
}

// isKnownToHaveNoQEMU reports whether this host has no QEMU, is not still looking for one that an
// earlier colod has left, and is not still ending one.
func (s *selection) isKnownToHaveNoQEMU() bool {
	m := s.m
	return m.qemu.id == 0 && m.qemu.finding == 0 && m.qemu.ending == 0
}

// advance runs after every event, and takes the next step once the last one has been answered.
func (s *selection) advance() {
	m := s.m
	answer := m.requests.stepAnswer
	switch {
	case s.step == selectNone || answer == nil:
	case *answer != "" || s.step == selectStarting:
		s.finish(*answer)
	case m.wish.Stage == restart.Cancelled:
		s.finish("the VM was shut down on purpose meanwhile, and stays off")
	case s.step == selectStopping:
		s.step, s.deadline = selectStopped, m.clock.now+m.cfg.StepTimeout
		m.rereadRecord()
	case m.state == Stopped && m.stopped.settled, m.owner.IsStale() && m.peers.findHostWithQEMU() == "":
		// The record shows the shutdown. A stale record cannot, so it is then enough that no
		// connected host has a QEMU.
		s.startHere()
	case m.clock.now > s.deadline:
		s.finish("the VM was shut down, and is not started here: " + m.reason)
	}
}

// finish answers the choice. Without an error the VM runs here, so the other disks are given up.
func (s *selection) finish(err string) {
	m := s.m
	s.step = selectNone
	if err != "" && m.wish.isChosen() {
		err += "; colod keeps trying, and starts the VM from its present disks if that fails: see colod status"
	}
	if err == "" && (m.role != Primary || m.qemu.id == 0) {
		err = "the VM does not run on host " + m.cfg.Self + ": " + m.reason
	}
	m.requests.answerMatching(func(a Ask) bool { return a.Op == identity.OpChoose && a.Target == m.cfg.Self }, err)
	if err != "" {
		return
	}
	if m.wish.Why == restart.Choice { // an earlier choice of another host may still be open
		m.wish.finish()
	}
	m.cfg.Identity.Prevail() // gives up the writes that only other hosts have
	m.out.emit(Note{Text: "an operator has chosen the disks of host " + m.cfg.Self + "; those of the other hosts will be overwritten"})
	// Another host knows a higher generation, which no longer counts.
	if m.owner.IsStale() && m.owner.SwapOp == 0 {
		m.owner.RewriteRequested = true
		m.rereadRecord()
	}
	if m.state == Unprotected {
		m.choice.failures = 0
		m.clock.set(timerRetry, 0)
	}
}

// forwardStart passes the start of a stopped VM on to a host that has the VM's present disks, if
// this host lacks them or is drained. If an image here was edited, it refuses instead, and asks the
// operator which disks are meant. It reports whether it did either.
func (s *selection) forwardStart(a Ask) bool {
	m := s.m
	if !isPlainLocalStart(a) || !s.isPlainlyStopped() {
		return false
	}
	images, hosts := m.disks.Judge(), m.peers.listOtherCopies()
	mayStartHere := (images.Lost == "" || images.Restored) && !m.drain.on
	if mayStartHere || m.cfg.Identity.Report() == nil || len(hosts) == 0 {
		return false
	}
	// The start stays here in two more cases. It may complete an operator's choice of the disks
	// here, although they count as outdated. Or the other host's status may have come before its
	// connection counts as up, so that a request to it would be dropped.
	if a.Wished && m.wish.isChosen() || !m.peers.isUp(hosts[0]) {
		return false
	}
	if !a.Wished && !m.drain.on && m.cfg.Identity.HasEditedImage() {
		why := fmt.Sprintf("an image on host %s was changed while the VM was off, and that of host %s was not. "+
			"To use the changed one, run colod start %s --force here. To use the other one, run colod start %[3]s on host %[2]s", m.cfg.Self, hosts[0], m.cfg.VM)
		m.requests.refuse(a, why)
		return true
	}
	m.requests.passOn(hosts[0], a)
	return true
}

// isPlainLocalStart reports whether a is a start that is neither forced nor passed on by another
// host.
func isPlainLocalStart(a Ask) bool { return a.Op == OpStart && !a.Force && a.from == "" }

// isPlainlyStopped reports whether the VM is stopped, and was neither released nor deleted.
func (s *selection) isPlainlyStopped() bool {
	m := s.m
	return m.state == Stopped && m.owner.ReleasedBy() == "" && !m.owner.IsDeleted()
}
