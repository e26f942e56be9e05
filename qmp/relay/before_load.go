package relay

// This file lets the caller prepare the secondary's QEMU in each checkpoint, before that QEMU loads
// the primary's state. The machine type q35 needs that (qmp/q35.go). The phase Transferring begins
// with the secondary's reply that it is paused (checkpoint.go).

// prepareLoad calls BeforeLoad if the secondary has just said that it has stopped. The primary
// sends no state until that reply is passed on, and the secondary says nothing more until it has
// the state.
func (r *Relay) prepareLoad() error {
	if r.opt.BeforeLoad == nil || r.track.stats().Phase != Transferring {
		return nil
	}
	err := r.opt.BeforeLoad(r.group.Context())
	if err != nil {
		r.group.End(err)
	}
	return err
}
