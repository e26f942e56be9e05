package sim

// This file lists the deliberate faults by which tests prove that the simulation's checks work.
// Output is covered by a checkpoint if the primary sent it before that checkpoint. ahead.go
// explains the terms of the later mutations: a primary that runs ahead, the gate for its disk
// writes, and the secondary's answers RECEIVED and LOADED.

// Mutation is a deliberate fault of the simulated system, never of the product. The checks have to
// find each.
type Mutation uint8

// The mutations.
const (
	None Mutation = iota
	// AckBeforeLog: the primary acknowledges client bytes before the secondary's host has them.
	AckBeforeLog
	// PromoteUnrecorded: a host treats a swap of the ownership record as won, although it was not.
	PromoteUnrecorded
	// WatermarkIgnored: the secondary's host forgets which datagrams were released.
	WatermarkIgnored
	// OutputUnchecked: the primary's output leaves without comparison.
	OutputUnchecked
	// NoCompare: the witness writes the record without comparing it with the previous one.
	NoCompare
	// DeafMute: a host that should block its VM's output keeps releasing it.
	DeafMute
	// CoverEarly: output is released as covered before the checkpoint has been taken.
	CoverEarly
	// CoverLate: output from after the checkpoint is released as covered by that checkpoint.
	CoverLate
	// LoadUntold: a secondary takes over from a checkpoint whose end was not reported to its data
	// path.
	LoadUntold
	// InputDropped: the secondary does not get some of its input. That alone must be harmless.
	InputDropped
	// RequestUnguarded: the request of an early checkpoint reaches the secondary's QEMU before its
	// data path knows of it.
	RequestUnguarded
	// NamesOnly: hosts have no identities and disks no histories.
	NamesOnly
	// NoGate: the disk writes of a primary that runs ahead reach the secondary at once.
	NoGate
	// GateOpensEarly: those disk writes wait only for RECEIVED.
	GateOpensEarly
	// GateOpensAtCut: those disk writes are sent when the session is cut.
	GateOpensAtCut
	// CoverAtResume: a primary that runs ahead releases covered output before RECEIVED.
	CoverAtResume
	// CoverUntilReceived: such a primary's output between RESUME and RECEIVED counts as covered.
	CoverUntilReceived
	// OldOverlays: a takeover commits the overlays before the received checkpoint is loaded.
	OldOverlays
	// OldState: a takeover discards the received checkpoint.
	OldState
	numMutations
)

var mutationNames = [numMutations]string{"none", "ack before log", "promotion without the record", "watermark ignored", "output unchecked",
	"swap without compare", "deaf mute", "cover early", "cover late", "load untold", "input dropped", "request unguarded", "names only",
	"no gate", "gate opens early", "gate opens at cut", "cover at resume", "cover until received", "old overlays", "old state"}

func (m Mutation) String() string {
	if m < numMutations {
		return mutationNames[m]
	}
	return "invalid"
}
