package policy

// When says when a changed key takes effect. The values are part of the API.
type When string

// Only a change of the kind NewSecondary costs a VM its protection.
const (
	// AtOnce keys are applied by the running daemon, within one checkpoint.
	AtOnce When = "at-once"
	// NextCopy keys apply when the VM is next copied to a secondary.
	NextCopy When = "next-copy"
	// NextStart keys are pending until the VM is started again.
	NextStart When = "next-start"
	// NewSecondary keys discard the secondary, and the VM is unprotected until it has been copied
	// again.
	NewSecondary When = "new-secondary"
)

// Effect is what a change of a key does to a running VM.
type Effect struct {
	When When
	Why  string // why it cannot be in force at once
}

// These are the effects that the table rules (keys.go) gives to the keys.
var (
	atOnce         = Effect{When: AtOnce}
	nextCopy       = Effect{NextCopy, "the stream between the two QEMUs keeps the form with which it began"}
	newHardware    = Effect{NextStart, "it is part of the VM's hardware"}
	newCommandLine = Effect{NextStart, "QEMU gets it when it starts"}
	newPort        = Effect{NextStart, "a running VM keeps its port on the bridge"}
	newSize        = Effect{NewSecondary, "QEMU cannot enlarge a disk while it is replicated"}
	newConnections = Effect{NewSecondary, "the secondary's QEMU cannot change its connections to the primary"}
	newProcess     = Effect{NewSecondary, "the secondary's QEMU gets it when it starts"}
	newOwner       = Effect{NewSecondary, "it decides who runs the VM's QEMUs"}
	newDevice      = Effect{NewSecondary, "the secondary's QEMU has the device open"}
)
