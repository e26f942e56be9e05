package pair

import "colod/coordinator/pair/identity"

// This file has the table of the operations that an operator can request. The pair machine finds a
// request's handler in it (ask.go). The planner carries out planned changes of roles (planned.go).
// Stopped has settled when no QEMU is left, and no write of the ownership record is due
// (stopped.go). "The record decides" means that only the host which the ownership record names as
// the primary may run the VM.

// Op is an operation on a VM that an operator can request. An Ask carries it to the pair machine.
type Op string

// The operations.
const (
	OpProtect    Op = "protect"
	OpCheckpoint Op = "checkpoint"
	OpFailover   Op = "failover"
	OpStop       Op = "stop"
	OpStart      Op = "start"

	OpReboot      Op = "reboot"      // reset the VM
	OpPause       Op = "pause"       // pause the VM
	OpCont        Op = "cont"        // resume the VM
	OpDelete      Op = "delete"      // shut the VM down for good
	OpMigrate     Op = "migrate"     // make a host the primary or the secondary
	OpSwitchover  Op = "switchover"  // exchange primary and secondary in a planned way
	OpMaintenance Op = "maintenance" // begin or end maintenance
	OpForce       Op = "force"       // become the primary without winning the ownership record
	OpHandover    Op = "handover"    // move the VM away, because this host shuts down
	OpAlone       Op = "alone"       // give the secondary up, and run unprotected
	OpRelease     Op = "release"     // let the VM's QEMU keep running without colod
	OpAdopt       Op = "adopt"       // take control of a QEMU that runs the VM without colod
	OpDrain       Op = "drain"       // this host is drained (On), or resumed
)

// OpHoldStart is how the driver tells the pair machine why the VM must not start now. With On, the
// VM only waits for its turn. Neither an operator nor another host can request it.
const OpHoldStart Op = "hold-start"

// Ops lists all operations.
var Ops []Op

// operation is all that the rest of the pair machine has to know of an Op. A new operation needs a
// constant above, a row in the table below, and a file of its own.
type operation struct {
	op Op
	// api says what POST /v1/pairs/{name}/OP does, for the API's reference; "" if there is no such
	// route.
	api string

	ask func(*Machine, Ask) string // accepts the request, or returns why not
	// Entering a state in done fulfils a pending request, and entering a state in lost fails it.
	done, lost []State
	// settles says that a pending request is answered when Stopped has settled. Without it,
	// entering Stopped fails the request.
	settles bool
	// step gets each event before the state's handler, while the planner carries this operation
	// out. It reports whether it has consumed the event. If step is nil, the states' handlers know
	// the operation themselves.
	step func(*planner, Event) bool
}

var operations []operation

// init fills the table. An initializer of the variable would be an initialization cycle, because
// the methods in the table read the table.
func init() {
	operations = []operation{
		// colod chooses a secondary and copies the VM to it. If a step fails, the VM continues
		// unprotected. Another host is tried first, with growing pauses.
		{op: OpProtect, ask: (*Machine).askProtect, done: []State{Protected}, lost: []State{Unprotected, Ready, Fenced, Idle},
			api: "Protect the VM now. The VM is copied to the other host. Answered when it is protected."},
		// The primary is copied to the secondary. If a step fails, the other copy counts as lost,
		// and this host enters the state claiming.
		{op: OpCheckpoint, ask: (*Machine).askCheckpoint, lost: []State{Unprotected, Ready, Fenced, Idle},
			api: "Copy the primary to the secondary now. Answered when the checkpoint is done."},
		// The other host confirms that it can take over. Then the primary's QEMU is ended at once,
		// and the other host takes over. If a step fails before QEMU is ended, the request is
		// refused, and the VM stays protected where it is. After that, the record decides where the
		// VM runs. If the witness does not answer, the VM waits for it.
		{op: OpFailover, ask: (*Machine).askFailover,
			api: "Make the other host the primary, as if the primary's QEMU had died."},
		// Both hosts check that they reach the witness. A checkpoint is taken, the VM is paused,
		// and the other host takes over. The former primary is ended, and its host becomes the
		// secondary. If a step fails before the VM is paused, it stays protected where it is. After
		// that, if the other host does not take over in time (5 s), or is lost, the VM continues
		// here. If it is lost in the moment after it has won the record, the VM stays paused here,
		// and an operator decides.
		{op: OpSwitchover, ask: (*Machine).askSwitchover,
			api: "Make the other host the primary, as planned. Nothing is lost. The former primary ends afterwards."},
		// A move to the secondary's host is a switchover. For a third host, colod checks that the
		// VM fits there, and takes the present secondary out of the record. Then the VM is copied
		// to the third host. With --role primary a switchover follows. If a step fails before the
		// record is written, the VM stays protected by the present secondary. After that it
		// continues unprotected, and is protected again by any host that is ready. The host that
		// has failed is tried last.
		{op: OpMigrate, ask: (*Machine).askMigrate,
			api: "Give the host target a role. Without a role, it gets the one that it does not have."},
		// The VM is paused, and no checkpoint is taken meanwhile. A copy that is under way is
		// finished first. A host that takes over pauses it again. The VM resumes if colod is
		// restarted on the host of a protected primary, or of one that continued unprotected in a
		// switchover.
		{op: OpPause, ask: (*Machine).askPause, lost: []State{Fenced, Idle},
			api: "Pause the VM."},
		// The VM is resumed, and a checkpoint makes both copies equal.
		{op: OpCont, ask: (*Machine).askCont, lost: []State{Fenced, Idle},
			api: "Resume the VM."},
		// The VM is reset without restarting QEMU, and a checkpoint follows. After a failure, the
		// other host has the VM from before or after the reset.
		{op: OpReboot, ask: (*Machine).askReboot, lost: []State{Fenced, Idle},
			api: "Reset the VM."},
		// A copy or a switchover is given up, a takeover is waited for, and a paused VM is resumed.
		// The VM's power button is pressed. If the VM still runs after its grace period, the
		// request fails, unless it allows a kill. The shutdown is written into the record. The
		// shutdown is recorded once the VM's output is blocked. The record decides.
		{op: OpStop, ask: (*Machine).askStop, settles: true,
			api: "Shut the VM down. No host takes over. If the VM still runs after vm.grace, the request fails. If the request names a grace, the VM is killed after that time."},
		// The VM is shut down as for stop, and colod's files about it are removed. A start then
		// needs --create. If a step fails, colod tries again until the deletion is in the record.
		{op: OpDelete, ask: (*Machine).askDelete, settles: true,
			api: "Shut the VM down for good, and remove colod's files about it."},
		// This host starts a VM that was shut down, or that stays off because of maintenance. A VM
		// that another host has released needs --force, because it may run there. If a step fails,
		// the record decides.
		{op: OpStart, ask: (*Machine).askStart, done: []State{Protected, Unprotected}, lost: []State{Ready},
			api: "Start a VM that was shut down. With on, also one that was deleted."},
		// colod suspends automatic takeovers, starts and protection. A primary that loses its
		// secondary still continues unprotected. When maintenance ends, colod carries out the
		// suspended actions. All hosts of the VM store that it is in maintenance, so that survives
		// restarts of colod. A host that was unreachable learns of it when it is back.
		{op: OpMaintenance, ask: (*Machine).askMaintenance,
			api: "Begin maintenance (on), or end it. During maintenance there is no automatic takeover, restart or protection."},
		// This host is about to shut down, so it moves the VM by a switchover. If the VM is being
		// copied, colod waits for the copy first. A VM that no other host can take is shut down,
		// and starts again with the host. The switchover is tried for 30 s. Then QEMU on this host
		// is ended, and the other host takes over as soon as it reaches the witness.
		{op: OpHandover, ask: (*Machine).askHandover, settles: true},
		// colod host drain makes this host refuse secondaries and planned moves, and ends its
		// secondary once no VM runs here. colod host resume ends that. The host stays drained over
		// restarts of colod. A secondary that may be the VM's last copy is not ended.
		{op: OpDrain, ask: func(m *Machine, a Ask) string { return m.drain.change(a) }},
		// A host that cannot reach the witness becomes the primary anyway. If the record names
		// another host once it can be read, the VM here is ended.
		{op: OpForce, ask: (*Machine).askForce, lost: []State{Ready, Fenced, Idle},
			api: "Become the primary without the witness. This can make two primaries. Use it only if the witness cannot be reached, and the VM does not run on the other host."},
		// The secondary is given up, and the VM runs unprotected: the first step of colod disk
		// repair and of colod snapshot create --memory. If a step fails, the record decides.
		{op: OpAlone, ask: (*Machine).askAlone, done: []State{Unprotected}, lost: []State{Ready, Fenced, Idle}},
		// The record is written without the secondary. The VM's network is made ready to work
		// without colod, and the record says that this host has released the VM. Then QEMU gets its
		// tap back, and keeps running without colod. If a step fails before the release is in the
		// record, the VM continues here, and is protected again. After that, colod repeats the
		// remaining steps until they succeed, also after a restart. QEMU is never ended.
		{op: OpRelease, ask: (*Machine).askRelease, step: (*planner).handleReleaseEvent, settles: true},
		// A VM that runs on another host is shut down, and is started from the disks of the chosen
		// host. Those of the other hosts may then be overwritten. No disk is overwritten before the
		// VM runs on the chosen host. If the command is interrupted, the VM is started again where
		// it ran: repeat the command.
		{op: identity.OpChoose, ask: func(m *Machine, a Ask) string { return m.selection.begin(a) }, settles: true,
			api: "Continue with the disks of the host target, after the disks of the hosts have parted. The other hosts' disks are overwritten. A VM that runs on another host is shut down first."},
		// colod takes control of a QEMU that already runs the VM on this host. Before that, it
		// writes this host into the record. colod continues the adoption after a restart, and
		// launches no second QEMU. If QEMU cannot be adopted, it keeps running, and the record says
		// that the VM is released.
		{op: OpAdopt, ask: (*Machine).askStart, done: []State{Protected, Unprotected}, lost: []State{Ready}},
	}
	for _, o := range operations {
		Ops = append(Ops, o.op)
	}
}

// API describes the operation's route, POST /v1/pairs/{name}/OP. It returns "" if there is no
// route.
func (op Op) API() string {
	if o := operationOf(op); o != nil {
		return o.api
	}
	return ""
}

// operationOf returns the table's row for op, or nil if op is unknown.
func operationOf(op Op) *operation {
	for i := range operations {
		if operations[i].op == op {
			return &operations[i]
		}
	}
	return nil
}
