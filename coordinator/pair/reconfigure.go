package pair

// Reconfigured carries changed settings. The machine takes AutoProtect, the two of fencing,
// CheckpointTimeout, Retrigger and SyncTimeout from it. Timers that run keep their time.
type Reconfigured Config

func (Reconfigured) isEvent() {}

// applyTo also asks for a checkpoint, because the data path changes its mode and its tolerances
// only between two epochs.
func (ev Reconfigured) applyTo(m *Machine) {
	c := &m.cfg
	c.AutoProtect, c.Fencing, c.FencingRequired = ev.AutoProtect, ev.Fencing, ev.FencingRequired
	c.CheckpointTimeout, c.Retrigger, c.SyncTimeout = ev.CheckpointTimeout, ev.Retrigger, ev.SyncTimeout
	c.defaults()
	switch {
	case m.role == Speaker && (m.state == Protected || m.state == Checkpointing):
		m.request(reasonManual)
	case m.state == Solo && !m.clock.isSet(timerRetry):
		m.protectAgain()
	}
}
