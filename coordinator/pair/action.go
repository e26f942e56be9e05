package pair

import (
	"time"

	"colod/coordinator/witness"
)

// This file lists the output of the pair machine, and event.go has the results that the comments
// here name. A session is one copy of the VM to a secondary, and the protection that follows. The
// data path carries the VM's network frames, and can compare, hold or block its output. A
// checkpoint covers the output that the VM sent before it, which may then be released without a
// comparison. The arming checkpoint is the first one of a session.

// Action is something that the driver has to do. The driver (package driver) runs the pair machine,
// and does all I/O for it.
//
// The driver takes the actions of one Step in their order. The actions on QEMU (FindQEMU,
// LaunchQEMU, EndQEMU, PowerDown, PauseVM, ContVM, ResetVM, KeepCrash, CheckQEMU, FreeQEMU, Copy,
// Trigger, Forget) are carried out one after the other. So are the actions on the data path (Mute,
// Speak, Link, Hold, HoldAll, MarkStopped, Cover, SecondaryStopped, SecondaryResumed), and the
// actions on the witness. CutSession takes effect at once, before whatever is still under way,
// because it frees an operation of QEMU that waits for a dead peer.
//
// Every action whose comment names a result is answered by exactly one event, whatever happens.
// That event repeats the action's Op, N or Session.
type Action interface{ isAction() }

// Actions.
type (
	// Moved reports a change of state, for the log, the API and the history.
	Moved struct {
		From, To State
		Role     Role
		Reason   string
	}
	// Warn is a sentence for the log that goes with no change of state.
	Warn struct{ Text string }
	// Note is an event for log, API and history that goes with no change of state.
	Note struct{ Text string }
	// Fault reports a bug in this machine: it has made a transition that Transitions does not list.
	Fault struct{ Text string }

	// ReadRecord reads the ownership record from the witness; result RecordRead.
	ReadRecord struct{ Op uint64 }
	// Swap replaces the ownership record by Next, if it still is Prev; result Swapped.
	Swap struct {
		Op         uint64
		Prev, Next witness.Record
	}

	// FindQEMU looks for a running QEMU of this VM and adopts it; result QEMUFound.
	FindQEMU struct{ Op uint64 }
	// LaunchQEMU launches QEMU; result QEMULaunched. With Incoming, QEMU becomes a secondary and waits
	// for the VM's state. The net and state connections of Session are expected from then on. With
	// Chosen, an operator has decided to use the images on this host despite any objection. If a
	// QEMU already runs the VM here without colod, that QEMU is adopted instead.
	LaunchQEMU struct {
		Op       uint64
		Incoming bool
		Session  string
		Chosen   bool
	}
	// EndQEMU ends QEMU at once, if it runs; result QEMUGone. With LetGo, QEMU keeps running, and colod
	// no longer manages it.
	EndQEMU struct {
		Op    uint64
		LetGo bool
	}
	// PowerDown asks the guest operating system to shut down; no result.
	PowerDown struct{}
	// PauseVM pauses the VM, as QMP's stop does; result VMPaused.
	PauseVM struct{ Op uint64 }
	// ContVM resumes the VM, as QMP's cont does; result VMContinued.
	ContVM struct{ Op uint64 }
	// ResetVM resets the VM, as QMP's system_reset does; result VMReset.
	ResetVM struct{ Op uint64 }
	// KeepCrash saves the evidence of the last moment of a VM that has crashed on this host. It is
	// done before a ResetVM or EndQEMU that follows. No result.
	KeepCrash struct{ Kind CrashKind }
	// StopSaving cancels the saving of the VM's memory that the event Saving has announced. Another
	// Saving event follows. No result.
	StopSaving struct{}
	// Forget removes what is kept of a deleted VM: QEMU's files and the registry's entries. No
	// result.
	Forget struct{}
	// CheckQEMU asks QEMU's monitor for a sign of life; result QEMUChecked. With Now it does not wait
	// for actions that are under way, such as Copy.
	CheckQEMU struct {
		Op  uint64
		Now bool
	}
	// FreeQEMU ends COLO on this host, so that QEMU runs without its peer; result QEMUFreed. Again says
	// that the last attempt with this QEMU did not succeed.
	FreeQEMU struct {
		Op    uint64
		Again bool
	}
	// CutSession abruptly closes the relay that carries the VM's state in Session, and stops
	// waiting for the session's connections; no result.
	CutSession struct{ Session string }
	// Copy starts COLO on the primary: it opens the relay and migrates the VM, until both copies
	// run. The result Copied comes after the QEMU events that the copy causes, so the next QEMU
	// events belong to the arming checkpoint.
	Copy struct{ Session string }
	// Trigger asks QEMU for a checkpoint; result Triggered, and then
	// VMStopped and VMResumed.
	Trigger struct{ N uint64 }

	// Mute blocks all output of the VM; result Muted. With LetGo the VM is connected directly to
	// its network instead. From then on its output does not pass colod.
	Mute struct {
		Op    uint64
		LetGo bool
	}
	// Unbind prepares the network of an unprotected VM for a Mute with LetGo; result Unbound. It
	// may take over a minute, in which nothing changes for the VM. Force ends connections that need
	// colod.
	Unbind struct {
		Op    uint64
		Force bool
	}
	// Speak lets the VM's output reach clients without comparison; result Speaking.
	Speak struct {
		Op  uint64
		How How
	}
	// Link connects the data paths of both hosts; result Linked.
	Link struct{ Session string }
	// FindMoment asks for the next moment at which no client waits for an answer of the VM. The
	// event Moment reports that moment, if one comes.
	FindMoment struct{}
	// Hold makes the data paths of both hosts hold all output for checkpoint N; result Held.
	Hold struct {
		N       uint64
		Reasons []string
	}
	// HoldAll makes this host's data path hold all output until Speak or Mute; no result.
	HoldAll struct{}
	// MarkStopped tells both data paths when the primary's QEMU paused for checkpoint N; no result.
	MarkStopped struct {
		N  uint64
		At time.Time
	}
	// Cover releases the output that checkpoint N covers, and resumes comparing; result Covered.
	Cover struct {
		N  uint64
		At time.Time
	}
	// SecondaryStopped and SecondaryResumed tell the secondary's data path that its QEMU has paused
	// or resumed; no result.
	SecondaryStopped struct{ At time.Time }
	SecondaryResumed struct{ At time.Time }

	// Choose asks which host is to run the secondary; result Chosen. Ready are the hosts that have
	// reported that they are ready, in the order of the VM's list of hosts. Last are the hosts with
	// which protection failed lately, the latest failure last. They are to be tried after all
	// others, in this order. Unreached are the hosts on which clients would not reach the VM, so
	// other hosts are preferred. Only says that no host outside of Ready may be taken.
	Choose struct {
		Op          uint64
		Ready, Last []string
		Unreached   []string
		Only        bool
	}
	// Fence runs the configured command that makes sure that a host can send no more output; result
	// FencedHost. It may take long.
	Fence struct {
		Op   uint64
		Host string
	}
	// Maintained asks the driver to store the state of maintenance over a restart of colod. After
	// the next Start, the driver gives it back as an Ask with OpMaintenance. No result.
	Maintained struct {
		On  bool
		Why string
		Rev uint64
	}

	// Inherit stores the note that this host's disks are current for one generation of the
	// ownership record; 0 withdraws the note. With the note, this host may boot the VM although the
	// record names it as the secondary (see package coldstart). The note survives the end of colod
	// and of the host, and the next Start brings it back. The result Noted comes when the note is
	// safely stored.
	Inherit struct{ Op, Generation uint64 }

	// Send sends a message to another host, if it is connected; no result.
	Send struct {
		To  string
		Msg Message
	}
	// Answer answers an Ask. Err is "" when the request is fulfilled.
	Answer struct {
		ID  uint64
		Err string
		// IsResultUnknown says that the request was passed on to a host that was lost before it
		// replied.
		IsResultUnknown bool
	}
	// Exit says that after Quit nothing is left to be done.
	Exit struct{}
)

// How is the way in which a host becomes the unprotected primary. It decides what the data path
// does with the output that it holds.
//
// With TakeOver, a datagram arrives twice if the former primary has released it, and has failed
// before this host learned of the release. TCP hides such repetitions.
type How uint8

// The ways to become the unprotected primary.
const (
	Alone    How = iota + 1 // there was no other copy: first start, adoption
	Released                // this host was the primary: all held output is released
	TakeOver                // this host was the secondary: output not yet released is sent
)

func (h How) String() string {
	switch h {
	case Alone:
		return "alone"
	case Released:
		return "released"
	case TakeOver:
		return "takeover"
	}
	return "invalid"
}

func (Moved) isAction()            {}
func (Warn) isAction()             {}
func (Note) isAction()             {}
func (Fault) isAction()            {}
func (ReadRecord) isAction()       {}
func (Swap) isAction()             {}
func (FindQEMU) isAction()         {}
func (LaunchQEMU) isAction()       {}
func (EndQEMU) isAction()          {}
func (PowerDown) isAction()        {}
func (PauseVM) isAction()          {}
func (ContVM) isAction()           {}
func (ResetVM) isAction()          {}
func (KeepCrash) isAction()        {}
func (StopSaving) isAction()       {}
func (Forget) isAction()           {}
func (Choose) isAction()           {}
func (Fence) isAction()            {}
func (Maintained) isAction()       {}
func (Inherit) isAction()          {}
func (CheckQEMU) isAction()        {}
func (FreeQEMU) isAction()         {}
func (CutSession) isAction()       {}
func (Copy) isAction()             {}
func (Trigger) isAction()          {}
func (Mute) isAction()             {}
func (Speak) isAction()            {}
func (Unbind) isAction()           {}
func (Link) isAction()             {}
func (FindMoment) isAction()       {}
func (Hold) isAction()             {}
func (HoldAll) isAction()          {}
func (MarkStopped) isAction()      {}
func (Cover) isAction()            {}
func (SecondaryStopped) isAction() {}
func (SecondaryResumed) isAction() {}
func (Send) isAction()             {}
func (Answer) isAction()           {}
func (Exit) isAction()             {}
