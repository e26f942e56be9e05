package platform

import "context"

// LoadPreparer is a [VM] that may need something done before it loads a checkpoint.
type LoadPreparer interface {
	// BeforeLoad returns that, or nil. It is to be called after the secondary's guest has stopped.
	BeforeLoad(context.Context) (func(context.Context) error, error)
}
