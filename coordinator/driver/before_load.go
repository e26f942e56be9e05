package driver

import (
	"context"

	"colod/coordinator/platform"
)

// beforeLoad returns what the secondary's VM needs in each checkpoint; nil for nothing. It is called
// on the goroutine of the state connection.
func (d *Driver) beforeLoad(ctx context.Context) (func(context.Context) error, error) {
	if h := d.vm.Load(); h != nil {
		if vm, ok := h.VM.(platform.LoadPreparer); ok {
			return vm.BeforeLoad(ctx)
		}
	}
	return nil, nil
}
