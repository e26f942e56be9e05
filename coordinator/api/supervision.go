package api

import "time"

// Each host checks its "parts" regularly, and the status lists the results. A part is anything that
// can fail by itself, such as a VM's QEMU, another host or the witness. Package supervise runs the
// checks.

// SupervisedPart is the condition of one part that the host's colod supervises.
type SupervisedPart struct {
	// Name of the part: pair/NAME/loop, .../proxy, .../vm, .../pace, .../guest, .../output,
	// node/NAME, node/NAME/path/N, arbiter, arbiter/PART or heartbeats. In these names, pair is a
	// VM, vm is its QEMU, node is a host, and arbiter is the witness.
	Part   string    `json:"part"`
	State  string    `json:"state"` // new, ok, suspect, failed
	Since  time.Time `json:"since"`
	Reason string    `json:"reason,omitempty"`
	// Number of actions that colod has taken since it began to supervise the part.
	Actions uint64 `json:"actions"`
	Last    string `json:"last_action,omitempty"` // the last such action, and its outcome

	// Expiring is set inside the daemon if the last check found a certificate that expires soon.
	Expiring bool `json:"-"`
}
