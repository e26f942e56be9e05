package pair

// State is where a node stands with respect to one pair.
type State uint8

// The states. Each says when one is in it and what ends it.
const (
	// Idle: nothing has been decided yet. At start the record and a running
	// VM are looked for; after the speaker's VM died while a standby was
	// named, it waits for the other node to take over.
	Idle State = iota + 1
	// Standby: the other node speaks, or is to; no VM here, output muted.
	// Ends when the speaker asks for a secondary.
	Standby
	// Syncing: the guest is being copied to the secondary. The speaker still
	// has solo authority until the record names the standby.
	Syncing
	// Protected: both guests run in lock-step; the record names the standby.
	Protected
	// Checkpointing: the secondary is being made a copy of the primary again.
	Checkpointing
	// Claiming: the other side is lost and the record is being swapped. Mute
	// except for what both had agreed on.
	Claiming
	// Promoting: the record names this node and no standby; its VM is being
	// launched, adopted or freed from COLO, and the data path opened.
	Promoting
	// Solo: the guest runs here alone, by the record's authority.
	Solo
	// Stopped: the guest was ended on purpose, or cannot be run. Never a
	// failover. Ends by an operator's start, or when the other node speaks.
	Stopped
	// Fenced: the record names the other node although a VM runs here. It is
	// muted and ended, then this node is a standby.
	Fenced
	// Switching: an exchange of roles. The VM here stands still, or does not
	// answer, and the other node has been asked to take over; if it cannot,
	// the guest goes on here.
	Switching
)

var stateNames = map[State]string{
	Idle: "idle", Standby: "standby", Syncing: "syncing", Protected: "protected",
	Checkpointing: "checkpointing", Claiming: "claiming", Promoting: "promoting",
	Solo: "solo", Stopped: "stopped", Fenced: "fenced", Switching: "switching",
}

func (s State) String() string {
	if n, ok := stateNames[s]; ok {
		return n
	}
	return "invalid"
}

// Role is what this node's VM is in the pair.
type Role uint8

// The roles.
const (
	NoRole    Role = iota // no VM, or none that counts
	Speaker               // the VM whose output reaches clients
	Secondary             // the VM that follows
)

func (r Role) String() string {
	switch r {
	case Speaker:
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

// Transitions are all legal moves; become refuses any other. The table in
// docs/reference/states.md is made of it.
var Transitions = []Transition{
	{Idle, Standby, "the record names the other host as primary, or there is none and this host is not the VM's first host"},
	{Idle, Promoting, "the record names this host and no secondary: colod adopts the QEMU that runs here, or starts one"},
	{Idle, Claiming, "the record names this host and a secondary, and the VM is to continue here; or a secondary was found here and the primary does not answer; or a write by the previous run of colod may still arrive; or an operator continues a VM that was handed over"},
	{Idle, Fenced, "QEMU was found here although the record names the other host; or the VM that was handed over runs there"},
	{Idle, Stopped, "the record says that the VM was shut down, or another program has migrated it"},

	{Standby, Syncing, "the primary asks for a secondary"},
	{Standby, Idle, "the record names this host as primary again"},
	{Standby, Stopped, "the record says that the VM was shut down"},
	{Standby, Claiming, "the record names this host as secondary, and the primary's host does not come back, or without its disks; or an operator starts the VM here"},

	{Syncing, Protected, "the first checkpoint is done, and the record names the secondary"},
	{Syncing, Solo, "(primary) protection failed before anything was changed here"},
	{Syncing, Promoting, "(primary) protection failed on the way, and the VM continues unprotected; or QEMU died and is started again"},
	{Syncing, Claiming, "(primary) the other side was lost while the record was being written; (secondary) the primary is lost, and the record names this host as secondary"},
	{Syncing, Idle, "(primary) QEMU on this host died while the record was being written, so the other host may take over; or maintenance prevents its start"},
	{Syncing, Standby, "(secondary) QEMU could not be prepared, or died"},
	{Syncing, Fenced, "(secondary) the primary gave up, or is lost before the record named this host"},
	{Syncing, Stopped, "the VM was shut down on purpose"},

	{Protected, Checkpointing, "(primary) a divergence, the timer or an operator asks for a checkpoint; (secondary) its QEMU stops for one"},
	{Protected, Claiming, "the other side is lost"},
	{Protected, Idle, "(primary) QEMU on this host died or was handed over: the other host takes over"},
	{Protected, Standby, "(secondary) QEMU on this host died"},
	{Protected, Fenced, "the record names the other host and not this one"},
	{Protected, Stopped, "the VM was shut down on purpose"},

	{Protected, Switching, "(primary) an operator asked for a switchover, and QEMU on this host is paused; or QEMU on this host does not answer, its disk has failed a write, or only its VM has crashed"},
	{Protected, Promoting, "(primary) the record was written without the secondary, because it is sick, another host replaces it, or colod is being stopped"},

	{Checkpointing, Protected, "the checkpoint is done"},
	{Checkpointing, Promoting, "(primary) the record was written without the secondary, because it is sick, another host replaces it, or colod is being stopped"},
	{Checkpointing, Claiming, "the other side is lost, or did not finish the checkpoint in time"},
	{Checkpointing, Switching, "(primary) QEMU on this host does not answer, or its disk has failed a write: the other host is to take over"},
	{Checkpointing, Idle, "(primary) QEMU on this host died or was handed over: the other host takes over"},
	{Checkpointing, Standby, "(secondary) QEMU on this host died"},
	{Checkpointing, Fenced, "the record names the other host and not this one"},
	{Checkpointing, Stopped, "the VM was shut down on purpose"},

	{Claiming, Promoting, "this host won the record; or the witness does not answer, and the secondary has confirmed that it ended its copy and will not take over"},
	{Claiming, Fenced, "the other host won the record"},
	{Claiming, Idle, "this host won the record, but has no running QEMU, and maintenance prevents a start; or the VM was handed over, and the other host is lost before it is known to run there"},
	{Claiming, Stopped, "the VM was shut down on purpose"},

	{Promoting, Solo, "the VM runs here, and its output reaches clients"},
	{Promoting, Idle, "QEMU died, and maintenance prevents a start"},
	{Promoting, Fenced, "the record names the other host"},
	{Promoting, Stopped, "QEMU cannot be run, or the VM was shut down on purpose"},

	{Solo, Syncing, "the other host is ready to run a secondary"},
	{Solo, Promoting, "QEMU died and no host has a copy: it is started again"},
	{Solo, Solo, "this host is being shut down, and no other host can take over: the VM is shut down"},
	{Solo, Idle, "QEMU died, and maintenance prevents a start; or the VM was shut down with this host"},
	{Solo, Claiming, "QEMU died, and the record was changed to name a secondary, or a release was being recorded"},
	{Solo, Fenced, "the record names the other host"},
	{Solo, Stopped, "the VM was shut down on purpose, or dies again and again"},

	{Stopped, Standby, "the VM runs on the other host"},
	{Stopped, Promoting, "an operator starts the VM here"},
	{Stopped, Claiming, "an operator starts the VM here, and the record still names a secondary"},

	{Switching, Fenced, "the other host has taken over"},
	{Switching, Promoting, "the other host's QEMU died before its output reached clients, and this host got the record back"},
	{Switching, Claiming, "the other host cannot take over, or is lost: the VM continues here"},
	{Switching, Idle, "QEMU on this host died: the other host takes over; or the other host won the record, and is lost before the VM is known to run there"},
	{Switching, Stopped, "the VM was shut down on purpose"},

	{Fenced, Standby, "QEMU on this host is ended"},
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
