package platform

import "context"

// LoadPreparer is a [VM] whose QEMU may need a preparation before it loads a checkpoint.
type LoadPreparer interface {
	// BeforeLoad returns the preparation, or nil if none is needed. The preparation is to be called
	// after the secondary has paused.
	BeforeLoad(context.Context) (func(context.Context) error, error)
}
