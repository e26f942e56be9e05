package pair

import (
	"errors"
	"strings"
	"time"

	"colod/coordinator/arbiter"
)

// Event is something that happened. Results of actions carry the action's Op
// number; a result whose number is not the awaited one is old and ignored.
type Event interface{ isEvent() }

// Why is an error as events carry it: on one line, as errors that were joined have one each. It is "" for none.
func Why(err error) string {
	if err == nil {
		return ""
	}
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}

// Newest is the newest record that a node knows.
type Newest struct {
	Record  arbiter.Record `json:"record"`
	Arbiter string         `json:"arbiter"`         // identity of the one that holds it
	Named   bool           `json:"named,omitempty"` // a standby was about to be written into it, and may have taken over
}

// Events of the node itself.
type (
	// Start is the first event. Boot is a random number that tells this run
	// of colod from others.
	Start struct {
		Boot uint64
		Heir uint64 // Generation of the last Inherit that was carried out; 0 = none
		Last Newest // as far as a former run of colod has kept it
	}
	// ArbiterMoved says that the node uses another arbiter from now on, which inherits the record.
	ArbiterMoved struct{ Arbiter string }
	// Tick carries the time since an arbitrary start, from a monotonic
	// clock. It comes at the time Deadline names, and before other events.
	Tick struct{ Now time.Duration }
	// Quit asks for an orderly end of colod; the guest stays.
	Quit struct {
		Reconfigured bool // only this machine ends, because another with new settings follows
	}
	// Ask is an operator's wish. It is answered by an Answer with its ID
	// once it is fulfilled or refused.
	Ask struct {
		ID uint64
		Op Op
		// Grace is for OpStop, OpDelete and OpHandover: how long the guest may take to
		// shut itself down.
		Grace time.Duration
		// Target is for OpMigrate: the node that is to get a role.
		Target string
		// Role is for OpMigrate: the role that Target is to get. NoRole means
		// speaker if it is the secondary already, and secondary otherwise.
		Role Role
		// On is for OpMaintenance: on or off. For OpStart: make a guest
		// that was deleted anew.
		On bool
		// Within is for OpHandover: how much time there is.
		Within time.Duration
		// Force is for OpStart: start a guest that was released on another
		// node, where it may still run. For OpSwitchover and OpMigrate: also to
		// a node on which clients do not reach it, or whose disks are damaged. For
		// OpRelease: although connections end by that.
		Force bool
		// Why is for OpMaintenance: the operator's sentence. For OpStop
		// and OpAlone: the reason, if it is not the usual one.
		Why string
		// Rev is for OpMaintenance: 0 for an operator's wish, and the one of
		// Maintained when the driver gives back what it kept over a restart.
		Rev uint64
		// Wished is for OpStop and OpStart: it is a step of a restart, and no operator's word.
		Wished bool

		from string // node whose operator asks; "" = this one's
		to   string // node that it was passed on to; "" = none
		step bool   // it is a step of a selection, which gets the answer
	}
)

// Events of the arbiter.
type (
	// RecordRead is the result of ReadRecord.
	RecordRead struct {
		Op      uint64
		Record  arbiter.Record
		Err     string
		Arbiter string // identity of the arbiter, where it is known; also with an error
	}
	// Swapped is the result of Swap.
	Swapped struct {
		Op      uint64
		Outcome Outcome
		Record  arbiter.Record // the current one, for SwapWon and SwapLost
		Err     string
		Arbiter string // as in RecordRead
	}
)

// SwapResult is the event that follows from what an arbiter's Swap returned.
func SwapResult(op uint64, r arbiter.Record, err error) Swapped {
	ev := Swapped{Op: op, Record: r}
	switch {
	case err == nil:
		ev.Outcome = SwapWon
	case errors.Is(err, arbiter.ErrLost):
		ev.Outcome = SwapLost
	case arbiter.Unknown(err):
		ev.Outcome, ev.Err = SwapUnknown, err.Error()
	default:
		ev.Outcome, ev.Err = SwapFailed, err.Error()
	}
	return ev
}

// Events of the disks. Images comes before a record that was read, if it has changed. It counts while no VM runs here.
type (
	Images struct {
		// Lost is why the images here are not those with which the guest ran last; "" = nothing speaks against them.
		Lost string
		// Restored says that they hold something that a person has put there, and Useless that nothing can be started from them.
		Restored, Useless bool
	}
	// Damaged says that the images of a node are not equal to those of the other one, although both take every write, and How they differ.
	// Node is "" if nothing is known of that.
	Damaged struct{ Node, How string }
	// Noted is the result of Inherit.
	Noted struct {
		Op  uint64
		Err string
	}
)

// Outcome of a swap.
type Outcome uint8

// The outcomes.
const (
	SwapWon     Outcome = iota + 1
	SwapLost            // another record is there
	SwapUnknown         // nobody can tell: read it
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

// Events of the VM. VM is the Op number of the action that launched or found
// it, so that late events of an earlier one are known as such.
type (
	// VMFound is the result of FindVM.
	VMFound struct {
		Op    uint64
		Found bool
		// Paused says that it stands still because somebody stopped it.
		Paused bool
		// Copy says that it runs, or ran, as a secondary.
		Copy bool
		// Left says that its guest has been migrated away by somebody else
		// (QEMU's status postmigrate).
		Left bool
		// Outside says that none was found, and that one runs the guest here
		// without colod: it was released, or was to be adopted.
		Outside bool
	}
	// VMLaunched is the result of LaunchVM. Outside says that the guest ran
	// here without colod; with Err it still does.
	VMLaunched struct {
		Op      uint64
		Err     string
		Outside bool
		Cause   Cause // of Err; "" counts as CauseOther
	}
	// VMDied says that the process ended, or its monitor is gone for good.
	VMDied struct {
		VM     uint64
		Reason string
	}
	// VMShutdown is QEMU's SHUTDOWN event. Planned tells the guest's or an
	// operator's wish from everything else.
	// Stays says that the VM is there afterwards, paused (QEMU's
	// -no-shutdown): whoever started it may reset it, which makes a reboot.
	VMShutdown struct {
		VM      uint64
		Planned bool
		Reason  string
		Stays   bool
	}
	// VMStopped and VMResumed are QEMU's STOP and RESUME with their time on
	// the host's wall clock, which is only passed on.
	VMStopped struct {
		VM uint64
		At time.Time
	}
	VMResumed struct {
		VM uint64
		At time.Time
	}
	// VMSuspended is QEMU's SUSPEND, and VMWoken its WAKEUP: the guest has
	// suspended itself to RAM, and runs again. No STOP or RESUME comes with them.
	VMSuspended struct{ VM uint64 }
	VMWoken     struct{ VM uint64 }
	// GuestReset is QEMU's RESET: the guest, or somebody, has restarted it
	// within its VM.
	GuestReset struct {
		VM     uint64
		Reason string
	}
	// GuestCrashed says that the guest's operating system has crashed, or hangs. Its VM runs on.
	GuestCrashed struct {
		VM   uint64
		Kind CrashKind
	}
	// VMHung says that the VM here is of less use than the other copy although
	// nobody stopped it: it hangs, its guest stands still at a disk error, or
	// its image has failed a write. Reason says which, in full. Slow says that it only
	// does not answer, and may do so again. Disk says that it only waits for
	// the other node's disk: that node's copy is the one of no use.
	VMHung struct {
		VM     uint64
		Reason string
		Slow   bool
		Disk   bool
	}
	// HeldBack says that a part of a host makes the VM wait far longer than a healthy one would.
	HeldBack struct {
		VM     uint64
		By     Culprit
		Reason string
		// IsSilent says that the other host's part does not answer at all.
		IsSilent bool
		// IsOvertaken says that the secondary answers clients before the primary on this host does.
		IsOvertaken bool
	}
	// VMMigration is QEMU's MIGRATION of a migration that colod did not
	// start; the copying of the guest for its protection is not told. Status
	// is QEMU's, such as setup, active, completed, failed, cancelled.
	VMMigration struct {
		VM     uint64
		Status string
	}
	// Saving says that the guest's memory is about to be saved for a snapshot, or no longer. QEMU does not copy it to another node at the
	// same time.
	Saving struct{ On bool }
	// CopyMoved says that the copy of the guest to the other node, or a large checkpoint, has come further since the last one of
	// these. The time allowed for it begins again.
	CopyMoved struct{ Session string }
	// COLOExit is QEMU's COLO_EXIT.
	COLOExit struct {
		VM     uint64
		Reason string
	}
	// VMChecked is the result of CheckVM.
	VMChecked struct {
		Op    uint64
		Err   string
		State string // QEMU's run state, such as running or paused
	}
	// VMFreed is the result of FreeVM. Lost says that the guest is known to
	// be gone, so that another attempt is of no use. Without it an error may
	// only mean that the VM, or what it waits for, is slow.
	VMFreed struct {
		Op   uint64
		Err  string
		Lost bool
	}
	// VMGone is the result of EndVM.
	VMGone struct {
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
	// Copied is the result of Copy: both VMs run in lock-step. Permanent
	// says that trying again is of no use, such as with a broken QEMU. Memory
	// is the guest's, in bytes; 0: not known.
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
	// Linked is the result of Link on the speaker, and comes by itself on
	// the secondary when the speaker has connected.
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
	// Talks says that in an epoch, whose output waits for the next checkpoint, the guest has Sent something, or Heard something.
	Talks struct{ Sent, Heard bool }
	// Moment follows FindMoment: no client waits for an answer of the guest. With IsDiskSlow
	// that moment is still to come: a checkpoint would pause the VM until a slow disk has answered.
	Moment struct{ IsDiskSlow bool }
	// MemoryChanged says that the guest has changed as much memory as one checkpoint should carry.
	MemoryChanged struct{}
	// Held is the result of Hold: both data paths hold everything.
	Held struct {
		N   uint64
		Err string
	}
	// Covered is the result of Cover: what was held before the checkpoint is
	// released and comparing goes on.
	Covered struct {
		N   uint64
		Err string
	}
)

// Events of the other nodes. Peer and From are their names.
type (
	// PeerUp says that the node answers, over a fresh connection.
	PeerUp struct{ Peer string }
	// PeerDown says that the node is considered lost.
	PeerDown struct{ Peer, Reason string }
	// Received is a message of another node.
	Received struct {
		From string
		Msg  Message
	}
	// SecondaryDeaf says, on the speaker, that the secondary's guest says
	// nothing any more although checkpoints complete.
	SecondaryDeaf struct{ Reason string }
	// Network says how many of the guest's network cards no client reaches on this node, and why. It comes at the start and at
	// every change.
	Network struct {
		Lost int
		Why  string
	}
	// Chosen is the result of Choose. Peer is connected. With Err no node
	// can be taken; the sentence says for each why not.
	Chosen struct {
		Op     uint64
		Peer   string
		Reason string // why this one
		Err    string
		// HadNoHost says that there was no host to choose from, so that Err names none.
		HadNoHost bool
	}
	// FencedNode is the result of Fence.
	FencedNode struct {
		Op  uint64
		Err string
	}
)

// Culprit is the part that holds a VM back.
type Culprit uint8

// The parts that can hold a VM back.
const (
	ThisHost  Culprit = iota // it gives QEMU too little time
	OtherDisk                // the other host's disk, or the link to it
	OtherQEMU                // the secondary is late with checkpoints or output
)

// expired is a timer that ran out; made by Step from a Tick.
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
func (VMFound) isEvent()       {}
func (VMLaunched) isEvent()    {}
func (VMDied) isEvent()        {}
func (VMShutdown) isEvent()    {}
func (VMStopped) isEvent()     {}
func (VMResumed) isEvent()     {}
func (VMSuspended) isEvent()   {}
func (VMWoken) isEvent()       {}
func (GuestReset) isEvent()    {}
func (GuestCrashed) isEvent()  {}
func (VMHung) isEvent()        {}
func (VMMigration) isEvent()   {}
func (ArbiterMoved) isEvent()  {}
func (Saving) isEvent()        {}
func (CopyMoved) isEvent()     {}
func (VMPaused) isEvent()      {}
func (VMContinued) isEvent()   {}
func (VMReset) isEvent()       {}
func (SecondaryDeaf) isEvent() {}
func (HeldBack) isEvent()      {}
func (Network) isEvent()       {}
func (Chosen) isEvent()        {}
func (FencedNode) isEvent()    {}
func (COLOExit) isEvent()      {}
func (VMChecked) isEvent()     {}
func (VMFreed) isEvent()       {}
func (VMGone) isEvent()        {}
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
