package pair

import (
	"errors"
	"strings"
	"time"

	"colod/coordinator/witness"
)

// This file lists the input of the pair machine. action.go lists its output, which the comments
// here cite as "the result of". The driver (package driver) does all I/O for the pair machine.
//
// The record is the ownership record, and its generation grows with each write. A session is one
// copy of the VM to a secondary, and the protection that follows. The data path carries the VM's
// network frames, and can compare, hold or block its output. N is the number of a checkpoint. In a
// result, an Err of "" means success. To release a VM is to let its QEMU keep running without colod
// (release.go).

// Event is something that has happened, and that the driver reports to the pair machine. The result
// of an action carries the action's Op number. A result whose number is not the awaited one is old,
// and is ignored.
type Event interface{ isEvent() }

// Why returns the text of an error as events carry it, or "" for nil. The text is put on one line,
// because joined errors have one line each.
func Why(err error) string {
	if err == nil {
		return ""
	}
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}

// Newest is the newest ownership record that a host knows.
type Newest struct {
	Record  witness.Record `json:"record"`
	Witness string         `json:"arbiter"` // identity of the witness that holds the record
	// a secondary was about to be written into the record, and may have taken over
	Named bool `json:"named,omitempty"`
}

// Events of this host's colod.
type (
	// Start is the first event. Boot is a random number that tells this run
	// of colod from others.
	Start struct {
		Boot uint64
		// Heir is the generation for which the disks here were last noted as current (see the
		// action Inherit); 0 if there is no such note.
		Heir uint64
		Last Newest // as a former run of colod has saved it
	}
	// WitnessMoved says that the host uses another witness from now on, which inherits the record.
	WitnessMoved struct{ Witness string }
	// Tick carries the time since an arbitrary start, from a monotonic
	// clock. It comes at the time Deadline names, and before other events.
	Tick struct{ Now time.Duration }
	// Quit asks for an orderly end of colod. The VM keeps running.
	Quit struct {
		Reconfigured bool // only this machine ends, because another with new settings follows
	}
	// Ask is an operator's request. It is answered by an Answer with its ID once it is fulfilled or
	// refused.
	Ask struct {
		ID uint64
		Op Op
		// Grace is for OpStop, OpDelete and OpHandover: how long the VM may take to shut itself
		// down.
		Grace time.Duration
		// Orderly is for OpStop, OpDelete and a choice of disks: if the VM still runs after Grace,
		// the request fails, and the VM is not killed. It has no effect if Grace is 0.
		Orderly bool
		// Target is for OpMigrate: the host that is to get a role.
		Target string
		// Role is for OpMigrate: the role that Target is to get. NoRole means primary if Target
		// runs the secondary already, and secondary otherwise.
		Role Role
		// On is for OpMaintenance: on or off. For OpStart: create a deleted VM again.
		On bool
		// Within is for OpHandover: how much time there is.
		Within time.Duration
		// Force is for OpStart: start a VM that was released on another host, where it may still
		// run. For OpSwitchover and OpMigrate: move the VM even to a host on which clients do not
		// reach it, or whose disks are damaged. For OpRelease: release the VM even if that ends
		// connections.
		Force bool
		// Why is for OpMaintenance: the operator's sentence. For OpStop
		// and OpAlone: the reason, if it is not the usual one.
		Why string
		// Rev is for OpMaintenance. It is 0 for an operator's request. It is Maintained.Rev when
		// the driver gives back what it has stored over a restart.
		Rev uint64
		// Wished is for OpStop and OpStart: the request is a step of a stored restart, and does not
		// come from an operator.
		Wished bool

		from string // host whose operator asks; "" = this host
		to   string // host that the request was passed on to; "" = none
		step bool   // the request is a step of a selection (selection.go), which gets the answer
	}
)

// Events of the witness.
type (
	// RecordRead is the result of ReadRecord.
	RecordRead struct {
		Op      uint64
		Record  witness.Record
		Err     string
		Witness string // identity of the witness, where it is known; also with an error
	}
	// Swapped is the result of Swap.
	Swapped struct {
		Op      uint64
		Outcome Outcome
		Record  witness.Record // the current record, for SwapWon and SwapLost
		Err     string
		Witness string // as in RecordRead
	}
)

// SwapResult is the event that follows from what a witness's Swap returned.
func SwapResult(op uint64, r witness.Record, err error) Swapped {
	ev := Swapped{Op: op, Record: r}
	switch {
	case err == nil:
		ev.Outcome = SwapWon
	case errors.Is(err, witness.ErrLost):
		ev.Outcome = SwapLost
	case witness.Unknown(err):
		ev.Outcome, ev.Err = SwapUnknown, err.Error()
	default:
		ev.Outcome, ev.Err = SwapFailed, err.Error()
	}
	return ev
}

// Events of the disks.
type (
	// Images reports the state of the VM's images on this host. If that state has changed, the
	// event comes before the RecordRead. It counts while no QEMU runs here.
	Images struct {
		// Lost is why the images here are not those with which the VM ran last; "" = there is no
		// reason to doubt them.
		Lost string
		// Restored says that the images hold something that a person has put there. Useless says
		// that nothing can be started from them.
		Restored, Useless bool
	}
	// Damaged says that the images of the host Host differ from those of the other host, although
	// both hosts take every write. How describes the difference. Host is "" if no damage is known.
	Damaged struct{ Host, How string }
	// Noted is the result of Inherit.
	Noted struct {
		Op  uint64
		Err string
	}
)

// Outcome is the result of a compare-and-swap of the ownership record.
type Outcome uint8

// The outcomes.
const (
	SwapWon     Outcome = iota + 1
	SwapLost            // another record is there
	SwapUnknown         // the write may have been applied: read the record
	SwapFailed          // nothing was changed: try again
)

func (o Outcome) String() string {
	switch o {
	case SwapWon:
		return "won"
	case SwapLost:
		return "lost"
	case SwapUnknown:
		return "unknown"
	case SwapFailed:
		return "failed"
	}
	return "invalid"
}

// Events of QEMU. The field QEMU identifies the QEMU process: it is the Op number of the action
// that launched or found the process. So late events of an earlier QEMU can be recognised.
type (
	// QEMUFound is the result of FindQEMU.
	QEMUFound struct {
		Op    uint64
		Found bool
		// Paused says that somebody has paused the VM.
		Paused bool
		// Copy says that this QEMU runs, or ran, as a secondary.
		Copy bool
		// Left says that another program has migrated the VM away from this QEMU (QEMU's status
		// postmigrate).
		Left bool
		// Outside says that no QEMU of colod's was found, but that a QEMU runs the VM here without
		// colod. The VM was released, or was about to be adopted.
		Outside bool
	}
	// QEMULaunched is the result of LaunchQEMU. Outside says that the VM ran here without colod. If Err
	// is set, it still does.
	QEMULaunched struct {
		Op      uint64
		Err     string
		Outside bool
		Cause   Cause // of Err; "" counts as CauseOther
	}
	// QEMUDied says that the QEMU process has ended, or that its monitor is gone for good.
	QEMUDied struct {
		QEMU   uint64
		Reason string
	}
	// VMShutdown is QEMU's SHUTDOWN event. Planned says that the guest operating system or an
	// operator asked for the shutdown. Stays says that QEMU remains afterwards, paused (QEMU's
	// -no-shutdown). Whoever started that QEMU may then reset it, which reboots the VM.
	VMShutdown struct {
		QEMU    uint64
		Planned bool
		Reason  string
		Stays   bool
	}
	// VMStopped and VMResumed are QEMU's STOP and RESUME with their time on
	// the host's wall clock, which is only passed on.
	VMStopped struct {
		QEMU uint64
		At   time.Time
	}
	VMResumed struct {
		QEMU uint64
		At   time.Time
	}
	// VMSuspended is QEMU's SUSPEND, and VMWoken its WAKEUP: the VM has suspended itself to RAM,
	// and runs again. No STOP or RESUME comes with them.
	VMSuspended struct{ QEMU uint64 }
	VMWoken     struct{ QEMU uint64 }
	// GuestReset is QEMU's RESET: the guest operating system or somebody else has restarted the VM
	// within the same QEMU.
	GuestReset struct {
		QEMU   uint64
		Reason string
	}
	// GuestCrashed says that the guest operating system has crashed, or hangs. QEMU keeps running.
	GuestCrashed struct {
		QEMU uint64
		Kind CrashKind
	}
	// QEMUHung says that the copy on this host is of less use than the other copy, although nobody
	// paused it: QEMU hangs, the VM is paused at a disk error, or its image has failed a write.
	// Reason says which, in a full sentence. Slow says that QEMU only does not answer, and may
	// answer again. Disk says that QEMU only waits for the other host's disk, so the useless copy
	// is the one on that host.
	QEMUHung struct {
		QEMU   uint64
		Reason string
		Slow   bool
		Disk   bool
	}
	// HeldBack says that a part of a host makes the VM wait far longer than a healthy part would.
	HeldBack struct {
		QEMU   uint64
		By     Culprit
		Reason string
		// IsSilent says that the other host's part does not answer at all.
		IsSilent bool
		// IsOvertaken says that the secondary answers clients before the primary on this host does.
		IsOvertaken bool
	}
	// QEMUMigration is QEMU's MIGRATION event for a migration that colod did not start. The copy that
	// protects the VM is not reported. Status is QEMU's, such as setup, active, completed, failed,
	// cancelled.
	QEMUMigration struct {
		QEMU   uint64
		Status string
	}
	// Saving says that the VM's memory is about to be saved for a snapshot (On), or that the saving
	// is over. QEMU cannot copy the memory to another host at the same time.
	Saving struct{ On bool }
	// CopyMoved says that the copy of the VM to the other host, or a large checkpoint, has made
	// progress since the last CopyMoved. Its time limit begins again.
	CopyMoved struct{ Session string }
	// COLOExit is QEMU's COLO_EXIT.
	COLOExit struct {
		QEMU   uint64
		Reason string
	}
	// QEMUChecked is the result of CheckQEMU.
	QEMUChecked struct {
		Op    uint64
		Err   string
		State string // QEMU's run state, such as running or paused
	}
	// QEMUFreed is the result of FreeQEMU. Lost says that this copy of the VM is known to be gone, so
	// that another attempt is of no use. Without Lost, an error may only mean that QEMU, or
	// something that it waits for, is slow.
	QEMUFreed struct {
		Op   uint64
		Err  string
		Lost bool
	}
	// QEMUGone is the result of EndQEMU.
	QEMUGone struct {
		Op  uint64
		Err string
	}
	// VMPaused is the result of PauseVM; VMStopped follows, or came before.
	VMPaused struct {
		Op  uint64
		Err string
	}
	// VMContinued is the result of ContVM; VMResumed follows, or came before.
	VMContinued struct {
		Op  uint64
		Err string
	}
	// VMReset is the result of ResetVM; GuestReset follows, or came before.
	VMReset struct {
		Op  uint64
		Err string
	}
	// Copied is the result of Copy: both copies run in lockstep. Permanent says that trying again
	// after Err is of no use, such as with a broken QEMU. Memory is the size of the VM's memory in
	// bytes; 0 = not known.
	Copied struct {
		Session   string
		Memory    int64
		Err       string
		Permanent bool
	}
	// Triggered is the result of Trigger.
	Triggered struct {
		N   uint64
		Err string
	}
)

// Events of the data path.
type (
	// Muted is the result of Mute.
	Muted struct {
		Op  uint64
		Err string
	}
	// Speaking is the result of Speak.
	Speaking struct {
		Op  uint64
		Err string
		// IsUntouched says that the attempt has failed before it touched the data path, so that no
		// output has left. After any other error, some output may have left.
		IsUntouched bool
	}
	// Linked is the result of Link on the primary. On the secondary it comes without an action,
	// when the primary has connected.
	Linked struct {
		Session string
		Err     string
	}
	// Unbound is the result of Unbind.
	Unbound struct {
		Op  uint64
		Err string
	}
	// LinkLost says that the connection between the data paths is gone.
	LinkLost struct {
		Session string
		Reason  string
	}
	// Diverged asks for a checkpoint.
	Diverged struct{ Reason string }
	// Talks reports the VM's network traffic in epoch mode, where output waits for the next
	// checkpoint. Sent says that the VM has sent something, and Heard that it has received
	// something.
	Talks struct{ Sent, Heard bool }
	// Moment follows FindMoment: no client waits for an answer of the VM. With IsDiskSlow that
	// moment is still to come: a checkpoint would pause the VM until a slow disk has answered.
	Moment struct{ IsDiskSlow bool }
	// MemoryChanged says that the VM has changed as much memory as one checkpoint should carry.
	MemoryChanged struct{}
	// Held is the result of Hold: both data paths hold all output.
	Held struct {
		N   uint64
		Err string
	}
	// Covered is the result of Cover: the output that was held before the checkpoint is released,
	// and comparing continues.
	Covered struct {
		N   uint64
		Err string
	}
)

// Events of the other hosts. Peer and From are their names.
type (
	// PeerUp says that the host answers, over a fresh connection.
	PeerUp struct{ Peer string }
	// PeerDown says that the host is considered lost.
	PeerDown struct{ Peer, Reason string }
	// Received is a message of another host.
	Received struct {
		From string
		Msg  Message
	}
	// SecondaryDeaf says, on the primary, that the secondary sends no output any more although
	// checkpoints complete.
	SecondaryDeaf struct{ Reason string }
	// SharedStall says, on the primary, whether QEMU waits for a disk while the disks of the
	// session's other host do not respond either.
	SharedStall struct {
		Session string
		On      bool
	}
	// Network says how many of the VM's network cards no client reaches on this host, and why. It
	// comes at the start and at every change.
	Network struct {
		Lost int
		Why  string
	}
	// Chosen is the result of Choose. Peer is connected. With Err no host can be taken, and Err
	// gives the reason for each host.
	Chosen struct {
		Op     uint64
		Peer   string
		Reason string // why this host was chosen
		Err    string
		// HadNoHost says that there was no host to choose from, so that Err names none.
		HadNoHost bool
	}
	// FencedHost is the result of Fence.
	FencedHost struct {
		Op  uint64
		Err string
	}
)

// Culprit is the part that holds a VM back.
type Culprit uint8

// The parts that can hold a VM back.
const (
	ThisHost  Culprit = iota // this host gives QEMU too little time
	OtherDisk                // the other host's disk, or the link to it
	OtherQEMU                // the secondary is late with checkpoints or output
)

// expired is the event of a timer that has run out. Step makes it from a Tick.
type expired struct{ t timer }

func (Start) isEvent()         {}
func (Images) isEvent()        {}
func (Damaged) isEvent()       {}
func (Noted) isEvent()         {}
func (Tick) isEvent()          {}
func (Quit) isEvent()          {}
func (Ask) isEvent()           {}
func (RecordRead) isEvent()    {}
func (Swapped) isEvent()       {}
func (QEMUFound) isEvent()     {}
func (QEMULaunched) isEvent()  {}
func (QEMUDied) isEvent()      {}
func (VMShutdown) isEvent()    {}
func (VMStopped) isEvent()     {}
func (VMResumed) isEvent()     {}
func (VMSuspended) isEvent()   {}
func (VMWoken) isEvent()       {}
func (GuestReset) isEvent()    {}
func (GuestCrashed) isEvent()  {}
func (QEMUHung) isEvent()      {}
func (QEMUMigration) isEvent() {}
func (WitnessMoved) isEvent()  {}
func (Saving) isEvent()        {}
func (CopyMoved) isEvent()     {}
func (VMPaused) isEvent()      {}
func (VMContinued) isEvent()   {}
func (VMReset) isEvent()       {}
func (SecondaryDeaf) isEvent() {}
func (SharedStall) isEvent()   {}
func (HeldBack) isEvent()      {}
func (Network) isEvent()       {}
func (Chosen) isEvent()        {}
func (FencedHost) isEvent()    {}
func (COLOExit) isEvent()      {}
func (QEMUChecked) isEvent()   {}
func (QEMUFreed) isEvent()     {}
func (QEMUGone) isEvent()      {}
func (Copied) isEvent()        {}
func (Triggered) isEvent()     {}
func (Muted) isEvent()         {}
func (Speaking) isEvent()      {}
func (Unbound) isEvent()       {}
func (Linked) isEvent()        {}
func (LinkLost) isEvent()      {}
func (Diverged) isEvent()      {}
func (Talks) isEvent()         {}
func (Moment) isEvent()        {}
func (MemoryChanged) isEvent() {}
func (Held) isEvent()          {}
func (Covered) isEvent()       {}
func (PeerUp) isEvent()        {}
func (PeerDown) isEvent()      {}
func (Received) isEvent()      {}
func (expired) isEvent()       {}
