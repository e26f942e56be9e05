package platformtest

import (
	"colod/coordinator/host/platform"
	"colod/qmp/relay"
)

// Relay is a relay whose Stats returns what the test has put into Now.
type Relay struct{ Now relay.Stats }

func (r *Relay) Cut()                  {}
func (r *Relay) Done() <-chan struct{} { return nil }
func (r *Relay) Err() error            { return nil }
func (r *Relay) Stats() relay.Stats    { return r.Now }

// ReplyEarly reports false, because this relay carries no checkpoints.
func (r *Relay) ReplyEarly(uint64) bool { return false }

var _ platform.Relay = (*Relay)(nil)
