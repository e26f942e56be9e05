package api

import (
	"time"
)

// EventQuery selects events.
type EventQuery struct {
	Since    time.Time // zero: the recent events that are in memory
	All      bool      // all stored events, however old
	Pair     string    // the VM's name; "" for all VMs
	NoFollow bool      // end after the existing events
	Routine  bool      // include the begin and end of each checkpoint
}
