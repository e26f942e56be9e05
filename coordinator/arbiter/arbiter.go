// Package arbiter keeps the one record a pair that decides who may speak.
//
// A record changes only by compare-and-swap, and its generation grows with
// every change. Whoever wants a role swaps the record first and takes the
// role only after having won: that is the whole protection against two
// speakers. There are no leases and no clocks here.
package arbiter

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Record says who speaks for a pair. The zero Record means that there is none yet.
type Record struct {
	Pair       string `json:"pair"`
	Generation uint64 `json:"generation"` // from 1, grows with every change
	Speaker    string `json:"speaker"`    // node that may speak
	Standby    string `json:"standby"`    // node that may take over; "" = none
	Ended      bool   `json:"ended"`      // the guest was ended on purpose: nobody speaks or takes over
	Reason     string `json:"reason"`     // the sentence that goes with the last change
}

// Exists reports whether there is a record at all.
func (r Record) Exists() bool { return r.Generation != 0 }

func (r Record) String() string {
	if !r.Exists() {
		return "no record"
	}
	s := fmt.Sprintf("generation %d, primary %s", r.Generation, r.Speaker)
	if r.Standby != "" {
		s += ", secondary " + r.Standby
	}
	if r.Ended {
		s += ", ended"
	}
	return s
}

// Check reports why r cannot be a record of pair.
func (r Record) Check(pair string) error {
	switch {
	case r.Pair != pair:
		return fmt.Errorf("the record belongs to VM %q, not %q", r.Pair, pair)
	case r.Generation == 0:
		return errors.New("record has generation 0")
	case r.Speaker == "":
		return errors.New("record names no primary")
	case r.Standby == r.Speaker:
		return fmt.Errorf("record names %q as both primary and secondary", r.Speaker)
	case r.Ended && r.Standby != "":
		return errors.New("record is ended but names a secondary")
	}
	return nil
}

// Errors that a caller decides on.
var (
	// ErrLost says that the swap did not happen because the record is not
	// the expected one. The current record comes with it.
	ErrLost = errors.New("record was changed by another host")
	// ErrUnknown says that it is not known whether the swap happened: read
	// the record before anything else.
	ErrUnknown = errors.New("outcome of the swap is unknown")
)

// Unknown reports whether after this error of Swap nobody can tell if the record was changed: also the caller's own
// deadline may have passed in the middle.
func Unknown(err error) bool {
	return errors.Is(err, ErrUnknown) || errors.Is(err, context.DeadlineExceeded)
}

// NotReadyError says in one sentence why no node could take over now, and what an operator can do about it.
type NotReadyError struct {
	Problem string // such as "etcd's database is full"
	Cure    string // such as "run etcdctl compact"
	Refused bool   // the arbiter said so itself: asking again is of no use
	Err     error  // in detail
}

func (e *NotReadyError) Error() string { return e.Problem + ": " + e.Cure }

func (e *NotReadyError) Unwrap() error { return e.Err }

// Part is something of an arbiter that can fail unseen while the rest of it works, such as one of several members.
type Part struct {
	Name  string
	Check func(ctx context.Context) error // says what is wrong, and what to do about it
}

// Parted is an arbiter that has such parts.
type Parted interface{ Parts() []Part }

// Certified is an arbiter whose members show certificates.
type Certified interface {
	// CertificateEnds are the ends of those that were seen last, by the members' addresses.
	CertificateEnds() map[string]time.Time
}

// Remover is an arbiter that can forget a record. Only that of a guest which no node runs, or will ever run again under this
// name, may be forgotten: without it the first node of the pair would start the guest anew.
type Remover interface {
	Remove(ctx context.Context, pair string) error
}

// Arbiter holds the records. Implementations are safe for use by many goroutines.
type Arbiter interface {
	// Get reads the record; a Record that does not exist and no error when
	// there is none.
	Get(ctx context.Context, pair string) (Record, error)
	// Swap replaces prev by next if prev is still the record, as a whole. It
	// returns the record that is current afterwards, with ErrLost if that is
	// not next, or ErrUnknown if nobody can tell. Any other error means that
	// nothing was changed. next.Generation must be higher than prev.Generation.
	Swap(ctx context.Context, prev, next Record) (Record, error)
	// Ready reports whether a swap of the pairs' records would be carried out now: it needs all that a swap needs,
	// and changes no record. An error that says what an operator can do about it is a *NotReadyError.
	Ready(ctx context.Context, pairs ...string) error
	// Close gives up what the arbiter holds.
	Close() error
}

// CheckSwap refuses a swap that no correct caller asks for.
func CheckSwap(prev, next Record) error {
	if err := next.Check(next.Pair); err != nil {
		return err
	}
	if next.Generation <= prev.Generation {
		return fmt.Errorf("generation %d does not follow %d", next.Generation, prev.Generation)
	}
	if prev.Exists() && prev.Pair != next.Pair {
		return fmt.Errorf("records of two VMs, %q and %q", prev.Pair, next.Pair)
	}
	return nil
}
