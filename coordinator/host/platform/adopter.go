package platform

import (
	"context"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/qmp"
)

// Adopter takes over QEMUs that another program has started. It is a part of [Platform]. A [Path]
// is the set of devices and filters between a VM's tap and its bridge.
type Adopter interface {
	// TakePath is OpenPath for the tap of a running VM. The tap may be a port of the VM's bridge.
	TakePath(p *config.Pair) (Path, error)
	// CleanPaths removes what is left of a VM's network paths.
	CleanPaths(p *config.Pair) error
	// InspectQEMU inspects the QEMU behind a monitor socket, and also returns the machine that the
	// VM's configuration produces.
	InspectQEMU(ctx context.Context, p *config.Pair, monitor string) (*machine.Running, *qmp.Machine, error)
	// ClaimQEMU registers that QEMU in the run directory dir, so that colod manages it.
	ClaimQEMU(ctx context.Context, dir string, f qmp.Foreign) (QEMU, error)
}
