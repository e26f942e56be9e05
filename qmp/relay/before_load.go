package relay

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
