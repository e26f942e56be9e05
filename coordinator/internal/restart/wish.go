// Package restart is the stored request that a VM be shut down and run again. It is pure.
//
// A Wish never starts a VM. It only has the VM's end recorded as one that a start follows, and the
// ownership record then decides. So an old copy of a wish cannot undo a later shutdown.
package restart

import (
	"fmt"
	"strings"
	"time"
	"unicode"
)

// STORED FORMAT: why a VM is restarted. These texts are part of the ownership record.
const (
	Reboot   = "a reboot"
	Restart  = "a restart"
	Choice   = "a choice of disks"
	Rollback = "a rollback to " // the snapshot or the backup follows
)

// Shutdown is the cause of a cancelled wish that stands in for the record of the VM's end, while the
// witness does not answer.
const Shutdown = "a shutdown"

// IsRollback reports whether the VM is to get other disks, which only one host has.
func IsRollback(why string) bool { return strings.HasPrefix(why, Rollback) }

// Stage is how far a wish has come. It only grows. The values are stored, and sent between hosts.
type Stage uint8

// The stages.
const (
	ShutDown  Stage = iota + 1 // the primary's host shuts the VM down
	Await                      // nobody does, but the VM is started again if it shuts down
	Over                       // the wish is fulfilled or has expired
	Cancelled                  // an operator wants the VM off
)

// Wish is one request. All hosts of the VM keep it. The zero value is none.
type Wish struct {
	Rev   uint64 `json:"rev"` // the higher one is the later request
	Stage Stage  `json:"stage"`
	// Generation is that of the last ownership record under which the VM was seen not to have ended
	// since the request. An end and a start take two generations, so the wish is void after two.
	Generation uint64        `json:"generation"`
	Why        string        `json:"why,omitempty"`
	Host       string        `json:"host,omitempty"` // that took the request
	Grace      time.Duration `json:"grace,omitempty"`
	Orderly    bool          `json:"orderly,omitempty"` // the VM is not killed after Grace
	Changes    bool          `json:"changes,omitempty"` // it gets other settings or disks, so a boot after a crash is not enough
}

// IsOpen reports whether an end of the VM is to be followed by a start.
func (w Wish) IsOpen() bool { return w.Stage == ShutDown || w.Stage == Await }

// Reach returns w at a stage, unless it is further already.
func (w Wish) Reach(s Stage) Wish {
	w.Stage = max(w.Stage, s)
	return w
}

// Merge returns what a host knows that has heard of both, in any order.
func Merge(a, b Wish) Wish {
	if a.Rev > b.Rev {
		a, b = b, a
	}
	// A host may cancel a restart that it knows only from the record, and so without its revision.
	if a.Rev == b.Rev && a.Stage != 0 || a.Stage == Cancelled && a.Generation > b.Generation {
		if b.Why == "" {
			a, b = b, a
		}
		b.Rev, b.Stage, b.Generation = max(a.Rev, b.Rev), max(a.Stage, b.Stage), max(a.Generation, b.Generation)
	}
	return b
}

// Patience is how long after its grace period a VM that shuts down is still started again. Systems
// that install updates at shutdown need that long. A later shutdown is taken for a person's.
const Patience = 30 * time.Minute

// Age returns the wish that a host has known for so long. It is negative if the clock was set back.
func (w Wish) Age(d time.Duration) Wish {
	switch {
	case !w.IsOpen():
	case d.Abs() > w.Grace+Patience:
		return w.Reach(Over)
	case d.Abs() > w.Grace+Patience/2: // too late to surprise anybody with a shutdown
		return w.Reach(Await)
	}
	return w
}

// Check refuses a wish from another host or from a file that is out of bounds. w may be nil.
func (w *Wish) Check() error {
	if w == nil {
		return nil
	}
	text := w.Why + w.Host
	if w.Stage > Cancelled || w.Grace < 0 || len(text) > 600 || strings.ContainsFunc(text, func(r rune) bool { return r == ';' || !unicode.IsPrint(r) }) {
		return fmt.Errorf("a request to restart the VM of stage %d, grace %s and %d bytes is out of range", w.Stage, w.Grace, len(text))
	}
	return nil
}

// Phase is what a host makes of the wish and the ownership record.
type Phase uint8

// The phases.
const (
	None    Phase = iota // no restart is under way
	Unknown              // the record has not been read yet
	Ending               // the VM is being shut down
	Late                 // it has not shut down in time, and still runs
	Off                  // it is off, and is to run again
	Due                  // ... and this host is to start it now
)

// View is where a restart stands on one host.
type View struct {
	Wish  Wish
	Phase Phase
	Why   string // of the restart; the record knows it also without a wish
	// HasFailed is for the machine: an attempt of this host to start the VM has failed.
	HasFailed bool
}

// Progress is a View, and what the host does about it.
type Progress struct {
	View
	Starting  bool   // an attempt to start the VM is under way
	Failure   string // of the last attempt
	RollsBack bool   // a rollback or a restore is under way, from its copy to the VM's protection
}
