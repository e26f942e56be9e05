// Package fencing decides once for all VMs whether a lost host may be switched off.
//
// A host may be switched off when no ownership record names it. It then has no right to any VM, and
// cannot win one. A host fences only after it has won a record, so two hosts never fence each
// other.
package fencing

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/singleflight"

	"colod/coordinator/pair"
	"colod/coordinator/witness"
)

const (
	// claimsWait is how long the claims of the other VMs may take.
	claimsWait = 3 * time.Second
	claimsPoll = 20 * time.Millisecond
)

// ErrSpared says that the lost host was not fenced, on purpose. It is no failure: the VM that has
// asked continues, because winning its ownership record is enough.
var ErrSpared = errors.New("colod does not run the command")

// Gate decides whether this host's fencing commands may run. It is safe for concurrent use.
type Gate struct {
	ListVMs    func(host string) []string // returns the VMs that the host may have
	ReadRecord func(ctx context.Context, vm string) (witness.Record, error)

	checks, commands singleflight.Group
}

// Pass calls run if the host may be fenced. It returns run's error, or why run was not called. VMs
// that ask at the same time for the same command share one call.
func (g *Gate) Pass(ctx context.Context, host string, command []string, run func() error) error {
	_, err, _ := g.commands.Do(fmt.Sprintf("%q %q", host, command), func() (any, error) {
		_, err, _ := g.checks.Do(host, func() (any, error) { return nil, g.awaitClaims(ctx, host) })
		if err != nil {
			return nil, err
		}
		return nil, run()
	})
	return err
}

// awaitClaims waits, for about claimsWait at most, until no ownership record names the host.
// Otherwise it returns why the host must not be fenced.
func (g *Gate) awaitClaims(ctx context.Context, host string) error {
	end := time.Now().Add(claimsWait)
	for vms := g.ListVMs(host); len(vms) > 0; {
		switch r, err := g.ReadRecord(ctx, vms[0]); {
		case err != nil && time.Now().After(end):
			return fmt.Errorf("it is not run while the ownership record of VM %s cannot be read: %w", vms[0], err)
		case err != nil:
			time.Sleep(claimsPoll)
		case !isNamed(r, host):
			vms = vms[1:]
		case r.Secondary == "":
			return fmt.Errorf("%w, because host %s may have the only copy of VM %s", ErrSpared, host, vms[0])
		case time.Now().After(end):
			return fmt.Errorf("%w, because host %s can still win VM %s", ErrSpared, host, vms[0])
		default:
			time.Sleep(claimsPoll)
		}
	}
	return nil
}

// isNamed reports whether, by the ownership record, the host may still run a copy of the VM.
func isNamed(r witness.Record, host string) bool {
	if r.Ended { // a VM that colod has released keeps running
		return r.Primary == host && pair.IsReleased(r)
	}
	return r.Primary == host || r.Secondary == host
}
