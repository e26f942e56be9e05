package pair

// This file lists the states of the pair machine (machine.go), and the moves between them. "The
// record" is the ownership record: the witness's entry that names the VM's primary and secondary. A
// host wins the record if it is the first to write itself there as the only one. QEMU is freed from
// COLO when it no longer waits for the other copy. The data path is open when the VM's output
// reaches clients without comparison.

// State is the state of one VM on one host.
type State uint8

// The states. Transitions lists the moves between them.
const (
	// Idle: nothing has been decided yet. At its start, colod reads the ownership record and looks
	// for a running QEMU. A primary whose QEMU died while the record named a secondary also waits
	// here, for the other host to take over.
	Idle State = iota + 1
	// Ready: another host is the primary, or is about to be. No QEMU runs here, and output is
	// blocked. The state ends when the primary asks for a secondary.
	Ready
	// Syncing: the VM is being copied to the secondary. The primary still owns the VM alone, until
	// the ownership record names the secondary.
	Syncing
	// Protected: both copies run, and the ownership record names the secondary.
	Protected
	// Checkpointing: a checkpoint makes the secondary equal to the primary again.
	Checkpointing
	// Claiming: the other copy is lost, and this host tries to win the ownership record. Output is
	// blocked, except for what both copies had agreed on.
	Claiming
	// Promoting: the ownership record names this host and no secondary. QEMU is being launched,
	// adopted or freed from COLO, and the data path is being opened.
	Promoting
	// Unprotected: the VM runs on this host only, as the ownership record allows.
	Unprotected
	// Stopped: the VM was shut down on purpose, or cannot be run. No host takes over. The state
	// ends when an operator starts the VM, or when another host becomes the primary.
	Stopped
	// Fenced: the ownership record names the other host although a QEMU runs here. Its output is
	// blocked and it is ended. Then this host enters Ready.
	Fenced
	// Switching: primary and secondary exchange their roles. The QEMU here is paused or faulty, and
	// the other host has been asked to take over. If that host cannot, the VM continues here.
	Switching
)

var stateNames = map[State]string{
	Idle: "idle", Ready: "standby", Syncing: "syncing", Protected: "protected",
	Checkpointing: "checkpointing", Claiming: "claiming", Promoting: "promoting",
	Unprotected: "solo", Stopped: "stopped", Fenced: "fenced", Switching: "switching",
}

func (s State) String() string {
	if n, ok := stateNames[s]; ok {
		return n
	}
	return "invalid"
}

// Role is the role of this host's copy of the VM.
type Role uint8

// The roles.
const (
	NoRole    Role = iota // no QEMU, or none that has a role
	Primary               // the primary, whose output reaches clients
	Secondary             // the copy that follows the primary
)

func (r Role) String() string {
	switch r {
	case Primary:
		return "speaker"
	case Secondary:
		return "secondary"
	}
	return "none"
}

// Transition is one legal move between states.
type Transition struct {
	From, To State
	When     string
}

// Transitions lists all legal moves; Machine.become reports any other as a fault. A case that
// begins with (primary) or (secondary) applies only to the host with that role.
//
// Output reaches clients without comparison only in Promoting and Unprotected, and on the primary
// in Syncing. The record then names this host, and no secondary or one that has left for good. The
// one exception is OpForce, which does not wait for the record.
var Transitions = []Transition{
	{Idle, Ready, "the record names the other host as primary, or there is none and this host is not the VM's first host"},
	{Idle, Promoting, "the record names this host and no secondary: colod adopts the QEMU that runs here, or starts one"},
	{Idle, Claiming, "the record names this host and a secondary, and the VM is to continue here; or a secondary was found here and the primary does not answer; or a write by the previous run of colod may still arrive; or an operator continues a VM that was handed over"},
	{Idle, Fenced, "QEMU was found here although the record names the other host; or the VM that was handed over runs there"},
	{Idle, Stopped, "the record says that the VM was shut down, or another program has migrated it"},

	{Ready, Syncing, "the primary asks for a secondary"},
	{Ready, Idle, "the record names this host as primary again"},
	{Ready, Stopped, "the record says that the VM was shut down"},
	{Ready, Claiming, "the record names this host as secondary, and the primary's host does not come back, or without its disks; or an operator starts the VM here"},

	{Syncing, Protected, "the first checkpoint is done, and the record names the secondary"},
	{Syncing, Unprotected, "(primary) protection failed before anything was changed here"},
	{Syncing, Promoting, "(primary) protection failed on the way, and the VM continues unprotected; or QEMU died and is started again"},
	{Syncing, Claiming, "(primary) the other side was lost while the record was being written; (secondary) the primary is lost, and the record names this host as secondary"},
	{Syncing, Idle, "(primary) QEMU on this host died while the record was being written, so the other host may take over; or maintenance prevents its start"},
	{Syncing, Ready, "(secondary) QEMU could not be prepared, or died"},
	{Syncing, Fenced, "(secondary) the primary gave up, or is lost before the record named this host"},
	{Syncing, Stopped, "the VM was shut down on purpose"},

	{Protected, Checkpointing, "(primary) a divergence, the timer or an operator asks for a checkpoint; (secondary) its QEMU stops for one"},
	{Protected, Claiming, "the other side is lost"},
	{Protected, Idle, "(primary) QEMU on this host died or was handed over: the other host takes over"},
	{Protected, Ready, "(secondary) QEMU on this host died"},
	{Protected, Fenced, "the record names the other host and not this one"},
	{Protected, Stopped, "the VM was shut down on purpose"},

	{Protected, Switching, "(primary) an operator or colod has begun a switchover, and QEMU on this host is paused; or QEMU on this host does not answer, its disk has failed a write, or only its VM has crashed"},
	{Protected, Promoting, "(primary) the record was written without the secondary, because it is sick, another host replaces it, or colod is being stopped"},

	{Checkpointing, Protected, "the checkpoint is done"},
	{Checkpointing, Promoting, "(primary) the record was written without the secondary, because it is sick, another host replaces it, or colod is being stopped"},
	{Checkpointing, Claiming, "the other side is lost, or did not finish the checkpoint in time"},
	{Checkpointing, Switching, "(primary) QEMU on this host does not answer, or its disk has failed a write: the other host is to take over"},
	{Checkpointing, Idle, "(primary) QEMU on this host died or was handed over: the other host takes over"},
	{Checkpointing, Ready, "(secondary) QEMU on this host died"},
	{Checkpointing, Fenced, "the record names the other host and not this one"},
	{Checkpointing, Stopped, "the VM was shut down on purpose"},

	{Claiming, Promoting, "this host won the record; or the witness does not answer, and the secondary has confirmed that it ended its copy and will not take over"},
	{Claiming, Fenced, "the other host won the record"},
	{Claiming, Idle, "this host won the record, but has no running QEMU, and maintenance prevents a start; or the VM was handed over, and the other host is lost before it is known to run there"},
	{Claiming, Stopped, "the VM was shut down on purpose"},

	{Promoting, Unprotected, "the VM runs here, and its output reaches clients"},
	{Promoting, Idle, "QEMU died, and maintenance prevents a start; or QEMU cannot be launched, and this host gives the VM back to the other host"},
	{Promoting, Fenced, "the record names the other host"},
	{Promoting, Stopped, "QEMU cannot be run, or the VM was shut down on purpose"},

	{Unprotected, Syncing, "the other host is ready to run a secondary"},
	{Unprotected, Promoting, "QEMU died and no host has a copy: it is started again"},
	{Unprotected, Unprotected, "this host is being shut down, and no other host can take over: the VM is shut down"},
	{Unprotected, Idle, "QEMU died, and maintenance prevents a start; or the VM was shut down with this host"},
	{Unprotected, Claiming, "QEMU died, and the record was changed to name a secondary, or a release was being recorded"},
	{Unprotected, Fenced, "the record names the other host"},
	{Unprotected, Stopped, "the VM was shut down on purpose, or dies again and again"},

	{Stopped, Ready, "the VM runs on the other host"},
	{Stopped, Promoting, "an operator starts the VM here"},
	{Stopped, Claiming, "an operator starts the VM here, and the record still names a secondary"},

	{Switching, Fenced, "the other host has taken over"},
	{Switching, Promoting, "the other host's QEMU died before its output reached clients, and this host got the record back"},
	{Switching, Claiming, "the other host cannot take over, or is lost: the VM continues here"},
	{Switching, Idle, "QEMU on this host died: the other host takes over; or the other host won the record, and is lost before the VM is known to run there"},
	{Switching, Stopped, "the VM was shut down on purpose"},

	{Fenced, Ready, "QEMU on this host is ended"},
	{Fenced, Stopped, "QEMU on this host is ended, and the VM with it"},
}

// legal is Transitions as a set.
var legal = func() map[[2]State]bool {
	m := make(map[[2]State]bool, len(Transitions))
	for _, t := range Transitions {
		m[[2]State{t.From, t.To}] = true
	}
	return m
}()
