package api

import "time"

// SupervisedPart is how a part of the node is.
type SupervisedPart struct {
	Part    string    `json:"part"`  // pair/NAME/loop, .../proxy, .../vm, .../pace, .../guest, .../output, node/NAME, node/NAME/path/N, arbiter, arbiter/PART, heartbeats
	State   string    `json:"state"` // new, ok, suspect, failed
	Since   time.Time `json:"since"`
	Reason  string    `json:"reason,omitempty"`
	Actions uint64    `json:"actions"`               // taken, since the part is watched
	Last    string    `json:"last_action,omitempty"` // and its outcome

	// Expiring is set inside the daemon if the last check found a certificate that expires soon.
	Expiring bool `json:"-"`
}
