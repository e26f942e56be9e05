// Package restart defines the stored request that a VM be shut down and run again, called a wish.
// Whichever host of the VM lives completes it. The package has no clock and no I/O.
//
// A Wish never starts a VM. It only makes the VM's end be recorded as one that a start follows, and
// the ownership record then decides. So an old copy of a wish cannot undo a later shutdown.
package restart

import (
	"fmt"
	"strings"
	"time"
	"unicode"
)

// The ownership record is kept by the witness, and says which host runs the VM, or that the VM has
// ended. Its generation grows with each change. The grace period is the time that the VM gets to
// shut down. The pair machine (package pair) decides this host's role for the VM.

// STORED FORMAT: why a VM is restarted. These texts are part of the ownership record.
const (
	Reboot   = "a reboot"
	Restart  = "a restart"
	Choice   = "a choice of disks"
	Rollback = "a rollback to " // the snapshot or the backup follows
)

// Shutdown is the Why of a cancelled wish that keeps a VM off. Such a wish stands in for the
// ownership record of the VM's end while the witness does not answer.
const Shutdown = "a shutdown"

// IsRollback reports whether the VM is to get other disks, which only one host has.
func IsRollback(why string) bool { return strings.HasPrefix(why, Rollback) }

// Stage is how far a wish has come. It only grows. The values are stored, and sent between hosts.
type Stage uint8

// The stages.
const (
	ShutDown  Stage = iota + 1 // the primary's host shuts the VM down
	Await                      // no host shuts it down, but it is started again if it ends
	Over                       // the wish is fulfilled or has expired
	Cancelled                  // an operator wants the VM off
)

// Wish is one request to restart a VM. All hosts of the VM store it. The zero value means that
// there is no request.
type Wish struct {
	Rev   uint64 `json:"rev"` // the higher one is the later request
	Stage Stage  `json:"stage"`
	// Generation is that of the last ownership record under which the VM was seen not to have ended
	// since the request. It follows the record while the VM runs, so a takeover does not outdate
	// the wish. For example, with Generation 7, record 8 has the VM's end and record 9 its start.
	// From record 9 on, the pair machine drops the wish as void, so that a late copy of the wish
	// cannot restart the VM a second time.
	Generation uint64        `json:"generation"`
	Why        string        `json:"why,omitempty"`
	Host       string        `json:"host,omitempty"` // the host that took the request
	Grace      time.Duration `json:"grace,omitempty"`
	Orderly    bool          `json:"orderly,omitempty"` // the VM is not killed after Grace
	// Changes says that the VM gets other settings or disks, so that a boot after a crash does not
	// fulfil the request.
	Changes bool `json:"changes,omitempty"`
}

// IsOpen reports whether an end of the VM is to be followed by a start.
func (w Wish) IsOpen() bool { return w.Stage == ShutDown || w.Stage == Await }

// Reach returns w advanced to stage s, unless it is further already.
func (w Wish) Reach(s Stage) Wish {
	w.Stage = max(w.Stage, s)
	return w
}

// Merge combines two wishes that a host has learned of. Their order does not matter. Of two
// different requests, the one with the higher revision wins. Two copies of one request give the
// further stage and the higher generation.
func Merge(a, b Wish) Wish {
	if a.Rev > b.Rev {
		a, b = b, a
	}
	// A host may cancel a restart that it knows only from the ownership record. Its cancelled wish
	// then has an old revision or none, and would lose against the request. But it has the
	// generation of the record of the VM's end, which is above the request's. So it counts as a
	// copy of that request. A request that is made afterwards has at least that generation, and
	// wins.
	isSameRequest := a.Rev == b.Rev && a.Stage != 0 ||
		a.Stage == Cancelled && a.Generation > b.Generation
	if isSameRequest {
		if b.Why == "" {
			a, b = b, a
		}
		b.Rev, b.Stage, b.Generation = max(a.Rev, b.Rev), max(a.Stage, b.Stage), max(a.Generation, b.Generation)
	}
	return b
}

// Patience is how long after its grace period a VM that shuts down is still started again. Systems
// that install updates at shutdown need that long. A later shutdown counts as one that a person
// wants.
const Patience = 30 * time.Minute

// Age returns the wish as it stands after a host has known it for the time d. d is negative if the
// clock was set back.
func (w Wish) Age(d time.Duration) Wish {
	switch {
	case !w.IsOpen():
	case d.Abs() > w.Grace+Patience:
		return w.Reach(Over)
	case d.Abs() > w.Grace+Patience/2: // so late that a shutdown would surprise people
		return w.Reach(Await)
	}
	return w
}

// Check returns an error if a wish from another host or from a file is out of bounds. w may be nil.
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

// Phase is the state of a restart, as a host derives it from the wish and the ownership record.
type Phase uint8

// The phases.
const (
	None    Phase = iota // no restart is under way
	Unknown              // the ownership record has not been read yet
	Ending               // the VM is being shut down
	Late                 // it has not shut down in time, and still runs
	Off                  // it is off, and is to run again
	Due                  // ... and this host is to start it now
)

// View is where a restart stands on one host.
type View struct {
	Wish  Wish
	Phase Phase
	Why   string // the restart's reason; without a wish, from the ownership record
	// HasFailed tells the pair machine that an attempt of this host to start the VM has failed.
	HasFailed bool
}

// Progress is a View, and what the host does about it.
type Progress struct {
	View
	Starting  bool   // an attempt to start the VM is under way
	Failure   string // of the last attempt
	RollsBack bool   // a rollback or a restore is under way, from its copy to the VM's protection
}
