package platform

import (
	"context"
	"errors"

	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/qmp"
)

// Adopter takes over VMs of others.
type Adopter interface {
	// TakePath is OpenPath for the tap of a running guest, which may be a
	// port of the pair's bridge.
	TakePath(p *config.Pair) (Path, error)
	// CleanPaths removes what is left of a pair's paths.
	CleanPaths(p *config.Pair) error
	// InspectVM looks at the VM behind a monitor, and at the machine that the
	// pair's configuration makes.
	InspectVM(ctx context.Context, p *config.Pair, monitor string) (*guest.Running, *qmp.Machine, error)
	// ClaimVM makes that VM the one of dir.
	ClaimVM(ctx context.Context, dir string, f qmp.Foreign) (VM, error)
}

var ErrNotHere = errors.New("this platform cannot adopt VMs")
