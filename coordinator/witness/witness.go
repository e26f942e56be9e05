// Package witness defines the witness, which keeps one ownership record per VM. The record decides
// which host is the primary. The package also has a witness in a local directory ([File]). The
// witness for several hosts is in package etcd.
//
// A record changes only by compare-and-swap, and its generation grows with every change. A host
// that wants a role swaps the record first, and takes the role only after it has won the swap. That
// is the whole protection against two primaries. There are no leases and no clocks here.
package witness

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Record is the ownership record of a VM: it names the primary and the secondary. The zero Record
// means that the VM has no record yet.
type Record struct {
	VM         string `json:"pair"`       // name of the VM
	Generation uint64 `json:"generation"` // from 1, grows with every change
	Primary    string `json:"speaker"`    // the primary: the host whose output may reach clients
	Secondary  string `json:"standby"`    // the secondary: the host that may take over; "" = none
	// the VM was ended on purpose: no host runs it or takes over
	Ended  bool   `json:"ended"`
	Reason string `json:"reason"` // why the record was changed last, as a sentence
}

// Exists reports whether there is a record at all.
func (r Record) Exists() bool { return r.Generation != 0 }

func (r Record) String() string {
	if !r.Exists() {
		return "no record"
	}
	s := fmt.Sprintf("generation %d, primary %s", r.Generation, r.Primary)
	if r.Secondary != "" {
		s += ", secondary " + r.Secondary
	}
	if r.Ended {
		s += ", ended"
	}
	return s
}

// Check reports why r cannot be a record of the named VM.
func (r Record) Check(vm string) error {
	switch {
	case r.VM != vm:
		return fmt.Errorf("the record belongs to VM %q, not %q", r.VM, vm)
	case r.Generation == 0:
		return errors.New("record has generation 0")
	case r.Primary == "":
		return errors.New("record names no primary")
	case r.Secondary == r.Primary:
		return fmt.Errorf("record names %q as both primary and secondary", r.Primary)
	case r.Ended && r.Secondary != "":
		return errors.New("record is ended but names a secondary")
	}
	return nil
}

// Errors that a caller decides on.
var (
	// ErrLost says that the swap did not happen because the record is not the expected one. The
	// current record is returned with this error.
	ErrLost = errors.New("record was changed by another host")
	// ErrUnknown says that it is not known whether the swap happened: read
	// the record before anything else.
	ErrUnknown = errors.New("outcome of the swap is unknown")
)

// Unknown reports whether this error of Swap leaves open whether the record was changed. That
// includes the caller's own deadline, which may have passed in the middle of the swap.
func Unknown(err error) bool {
	return errors.Is(err, ErrUnknown) || errors.Is(err, context.DeadlineExceeded)
}

// NotReadyError says in one sentence why no host could take over now, and what an operator can do
// about it.
type NotReadyError struct {
	Problem string // such as "etcd's database is full"
	Cure    string // such as "run etcdctl compact"
	Refused bool   // the witness itself refused, so a retry is of no use
	Err     error  // the detailed cause
}

func (e *NotReadyError) Error() string { return e.Problem + ": " + e.Cure }

func (e *NotReadyError) Unwrap() error { return e.Err }

// Part is a component of a witness that can fail unnoticed while the witness still works, such as
// one of several etcd members.
type Part struct {
	Name  string
	Check func(ctx context.Context) error // says what is wrong, and what to do about it
}

// Witness holds the ownership records. Implementations are safe for use by many goroutines.
type Witness interface {
	// Get reads the record of a VM. If there is none, it returns the zero Record and no error.
	Get(ctx context.Context, vm string) (Record, error)
	// Swap replaces prev by next if prev is still the record, as a whole. It
	// returns the record that is current afterwards, with ErrLost if that is
	// not next, or ErrUnknown if nobody can tell. Any other error means that
	// nothing was changed. next.Generation must be higher than prev.Generation.
	// Unknown fields of the stored record are not compared, and are dropped ([RecordFormat]).
	Swap(ctx context.Context, prev, next Record) (Record, error)
	// Ready reports whether a swap of the VMs' records would be carried out now: the check needs
	// all that a swap needs, but changes no record. An error that says what an operator can do
	// about it is a *NotReadyError.
	Ready(ctx context.Context, vms ...string) error
	// Remove deletes the record of a VM. That is allowed only if no host runs the VM, or will ever
	// run it again under this name. Without the record, the VM's first host would start the VM
	// again.
	Remove(ctx context.Context, vm string) error
	// ExchangeSigns writes the sign of life of host from for host to (package rollcall). It returns
	// the last sign in the opposite direction, or nil if there is none.
	ExchangeSigns(ctx context.Context, from, to string, sign []byte) ([]byte, error)
	// ID returns the identity that tells this witness from others; "" before the first contact.
	ID() string
	// Parts returns the components of the witness that can fail unnoticed, if it has any.
	Parts() []Part
	// CertificateEnds returns when the certificate that each member showed last expires, by the
	// member's address.
	CertificateEnds() map[string]time.Time
	// Close frees the resources of the witness, such as its connections.
	Close() error
}

// CheckSwap refuses a swap that no correct caller asks for.
func CheckSwap(prev, next Record) error {
	if err := next.Check(next.VM); err != nil {
		return err
	}
	if next.Generation <= prev.Generation {
		return fmt.Errorf("generation %d does not follow %d", next.Generation, prev.Generation)
	}
	if prev.Exists() && prev.VM != next.VM {
		return fmt.Errorf("records of two VMs, %q and %q", prev.VM, next.VM)
	}
	return nil
}
