package pair

import (
	"slices"
	"strings"
	"time"

	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/witness"
)

// This file stores what the pair machine knows about each other host. A stranger is a host that
// uses another witness. A rival is a stranger that runs the VM or may start it (stranger.go). A
// generation is the number of an ownership record, which grows with each write.
//
// Terms and names from other files:
//   - A Status is what another host reports of itself (message.go). Its HasQEMU says that a QEMU
//     runs there, Witness names its witness, and Identity is the history of its disks.
//   - A host in Ready has no copy, and could run a secondary. In Claiming and Promoting, a host
//     is still becoming the primary.
//   - cfg.Identity compares the histories of the hosts' disks (package identity).
//   - A drained host refuses secondaries, because an operator is emptying it (drain.go).

// peerSet tracks the other hosts: those of the VM's list, and others that the ownership record or
// the choice of a secondary has named. It is in this package because it reads Status.
type peerSet struct {
	cfg   *Config
	out   *outbox
	clock *clock
	owner *ownership.Tracker

	order []string // the VM's list first, then the other hosts as they became known
	by    map[string]*peerHost

	// What this host's last status has reported about its own disks.
	toldLost       string           // why the VM would not start from them; "" if it would
	toldGeneration uint64           // of the record by which they were judged
	toldIdentity   *identity.Report // their history
}

// peerHost is what is known about one other host.
type peerHost struct {
	up     bool          // the host is connected
	status *Status       // the last status on the present connection; nil before the first
	at     time.Duration // when the status arrived
	boot   uint64        // identifies the run of its colod; kept between connections
	rival  bool          // the host was a rival when it was lost or restarted; see isRival
}

// ensure returns the host of that name, and adds it if it is new.
func (ps *peerSet) ensure(name string) *peerHost {
	n := ps.by[name]
	if n == nil {
		n = &peerHost{}
		if ps.by == nil {
			ps.by = map[string]*peerHost{}
		}
		ps.by[name] = n
		ps.order = append(ps.order, name)
	}
	return n
}

// statusChange is what a host's status shows in comparison with its previous one.
type statusChange struct {
	restarted        bool // its colod is a new process
	restartedWhileUp bool // ... and the host was not seen as lost in between
	becameReady      bool // it would run a secondary now, and did not report that before
}

// storeStatus stores a host's status, and warns once if the host uses another witness.
func (ps *peerSet) storeStatus(name string, s *Status) statusChange {
	p := ps.ensure(name)
	change := statusChange{
		restarted:        p.boot != 0 && p.boot != s.Boot,
		restartedWhileUp: p.status != nil && p.status.Boot != s.Boot,
	}
	change.becameReady = s.Ready && (p.status == nil || change.restarted || !p.status.Ready)

	wasStranger, wasRival := ps.isStranger(name), p.rival || ps.isRival(name)
	p.boot, p.status, p.at = s.Boot, s, ps.clock.now
	ps.cfg.Identity.Hear(name, s.Identity)
	// p.rival remembers a rival whose status no longer shows it, and prevents a start of the VM
	// here (explainRival). A colod that is starting does not know its witness, ownership record or
	// QEMU yet. So its host stays a rival until the status is complete, or names this host's
	// witness.
	starting := s.Witness == "" || s.State == Idle && s.Generation == 0 && !s.HasQEMU
	p.rival = wasRival && starting && s.Witness != ps.owner.Witness
	if !wasStranger && ps.isStranger(name) {
		ps.out.warn(ps.explainStranger(name))
	}
	return change
}

// anyStaysUp reports whether any connected host is not known to be shutting down.
func (ps *peerSet) anyStaysUp() bool {
	for _, p := range ps.by {
		if p.up && (p.status == nil || !p.status.HostEnds) {
			return true
		}
	}
	return false
}

// markDown forgets the status of a host that is lost, but not that it was a rival.
func (ps *peerSet) markDown(name string) {
	p := ps.ensure(name)
	p.rival = p.rival || ps.isRival(name)
	p.up, p.status = false, nil
}

// anyReportsHigherGeneration is like knowsNewerRecord, but also counts hosts that use another
// witness.
func (ps *peerSet) anyReportsHigherGeneration() bool {
	for _, p := range ps.by {
		if p.status != nil && p.status.Generation > ps.owner.Record.Generation {
			return true
		}
	}
	return false
}

// isUp reports whether the host is connected.
func (ps *peerSet) isUp(name string) bool {
	n := ps.by[name]
	return n != nil && n.up
}

// lastStatus returns the host's last status on the present connection, or nil.
func (ps *peerSet) lastStatus(name string) *Status {
	if n := ps.by[name]; n != nil {
		return n.status
	}
	return nil
}

// send sends a message if the host is connected.
func (ps *peerSet) send(to string, msg Message) {
	if ps.isUp(to) {
		ps.out.emit(Send{To: to, Msg: msg})
	}
}

// refuse refuses the host's request for a session.
func (ps *peerSet) refuse(to, session, why string) {
	ps.send(to, Refused{Session: session, Reason: clip(why), Cause: CauseOther})
}

// refuseAsDrained refuses a request for a session, because this host is drained.
func (ps *peerSet) refuseAsDrained(to, session string) {
	ps.send(to, Refused{Session: session, Reason: ExplainDrained(ps.cfg.Self), Cause: CauseDrained})
}

// listHosts returns the names of all known hosts as text, this host first.
func (ps *peerSet) listHosts() string {
	return strings.Join(append([]string{ps.cfg.Self}, ps.order...), ", ")
}

// newestGeneration returns the highest generation of the ownership record that this host knows, or
// a connected host with the same witness.
func (ps *peerSet) newestGeneration() uint64 {
	gen := ps.owner.Record.Generation
	for _, name := range ps.order {
		if s := ps.lastStatus(name); s != nil && s.Witness == ps.owner.Witness {
			gen = max(gen, s.Generation)
		}
	}
	return gen
}

// knowsNewerRecord reports whether a connected host knows a newer ownership record than this host
// does.
func (ps *peerSet) knowsNewerRecord() bool { return ps.newestGeneration() > ps.owner.Record.Generation }

// isServing reports whether a status is that of a primary whose output reaches clients.
func (ps *peerSet) isServing(s Status) bool {
	return s.Role == Primary && s.State != Promoting && s.State != Claiming && s.Generation >= ps.owner.Record.Generation
}

// isPrimaryServing reports whether the primary that r names is connected, and serves clients under
// the generation of r.
func (ps *peerSet) isPrimaryServing(r witness.Record) bool {
	s := ps.lastStatus(r.Primary)
	return s != nil && s.HasQEMU && s.Witness == ps.owner.Witness && s.Generation == r.Generation && !r.Ended && ps.isServing(*s)
}

// haveAllReported reports whether each host of the VM's list has sent a status, and so has reported
// which ownership record it knows.
func (ps *peerSet) haveAllReported() bool {
	return !slices.ContainsFunc(ps.cfg.Peers, func(name string) bool { return ps.lastStatus(name) == nil })
}

// findNewerPrimary returns a connected host that runs the VM by a newer record, or "".
func (ps *peerSet) findNewerPrimary() string {
	for _, name := range ps.order {
		if s := ps.lastStatus(name); s != nil && s.HasQEMU && s.Generation > ps.owner.Record.Generation && s.Witness == ps.owner.Witness && ps.isServing(*s) {
			return name
		}
	}
	return ""
}

// isAnyEndingQEMU reports whether a connected host has not yet got rid of its copy of the VM. Only
// the host of an unprotected primary may ask, because every other copy then has to end.
func (ps *peerSet) isAnyEndingQEMU() bool {
	return slices.ContainsFunc(ps.order, func(name string) bool {
		s := ps.lastStatus(name)
		return s != nil && (s.HasQEMU || s.State == Fenced)
	})
}

// findHostWithQEMU returns a connected host that has a QEMU for the VM, or "".
func (ps *peerSet) findHostWithQEMU() string {
	for _, name := range ps.order {
		if s := ps.lastStatus(name); s != nil && s.HasQEMU {
			return name
		}
	}
	return ""
}

// findPrimary returns a connected host that runs the VM as the primary, or "".
func (ps *peerSet) findPrimary() string {
	for _, name := range ps.order {
		if s := ps.lastStatus(name); s != nil && s.HasQEMU && s.Role == Primary {
			return name
		}
	}
	return ""
}

// hasNoQEMU reports whether the host has reported that it has no QEMU and is not about to start
// one.
func (ps *peerSet) hasNoQEMU(name string) bool {
	p := ps.lastStatus(name)
	return p != nil && !p.HasQEMU && (p.State == Ready || p.State == Idle || p.State == Stopped)
}

// explainRunningVM names a connected host that has the VM or is starting it. It returns "" if
// there is none.
func (ps *peerSet) explainRunningVM() string {
	for _, name := range ps.order {
		if s := ps.lastStatus(name); s != nil && (s.HasQEMU || s.State == Promoting || s.State == Claiming) {
			return "the VM runs on host " + name + ", or is being started there: " + s.Reason
		}
	}
	return ""
}

// listReady returns the hosts that would run a secondary, in the order of the VM's list. A stranger
// is left out, and so is a host whose disks must not be overwritten (CheckTarget).
func (ps *peerSet) listReady() []string {
	var names []string
	for _, name := range ps.order {
		if p := ps.by[name]; p.up && p.status != nil && p.status.Ready && !ps.isStranger(name) && ps.cfg.Identity.CheckTarget(name) == "" {
			names = append(names, name)
		}
	}
	return names
}

// explainNoneReady returns for each host why it cannot run a secondary.
func (ps *peerSet) explainNoneReady() string {
	var why []string
	for _, name := range ps.order {
		why = append(why, ps.explainNotReady(name))
	}
	if len(why) == 0 {
		return "the VM has no other host"
	}
	return strings.Join(why, "; ")
}

// explainNotReady returns why the host cannot run a secondary.
func (ps *peerSet) explainNotReady(name string) string {
	switch p := ps.ensure(name); {
	case !p.up:
		return "host " + name + " does not answer"
	case p.status == nil:
		return "host " + name + " has not reported its state yet"
	case ps.isStranger(name):
		return ps.explainStranger(name)
	case ps.cfg.Identity.CheckTarget(name) != "":
		return ps.cfg.Identity.CheckTarget(name)
	case p.status.Cause == CauseDrained:
		return ExplainDrained(name)
	case p.status.State == Ready:
		return "host " + name + " is not ready: it is getting ready"
	default:
		return "host " + name + " is not ready: " + p.status.State.Word() + ": " + p.status.Reason
	}
}

// listUnreachable returns the hosts on which clients would not reach the VM.
func (ps *peerSet) listUnreachable() (names []string) {
	for _, name := range ps.order {
		if s := ps.lastStatus(name); s != nil && s.NetworkLost > 0 {
			names = append(names, name)
		}
	}
	return names
}

// reportedCrash returns how the operating system of the secondary has crashed according to the
// host's status, or "".
func (ps *peerSet) reportedCrash(host string) CrashKind {
	if s := ps.lastStatus(host); s != nil {
		return CrashKind(s.CopyCrashed)
	}
	return ""
}

// listOtherCopies returns the connected hosts on which a stopped VM would start. Such a host is in
// Stopped, and has found nothing against its images under the present record.
func (ps *peerSet) listOtherCopies() (hosts []string) {
	for _, name := range ps.order {
		if s := ps.lastStatus(name); s != nil && s.State == Stopped && s.Images == "" && s.Generation == ps.owner.Record.Generation {
			hosts = append(hosts, name)
		}
	}
	return hosts
}
