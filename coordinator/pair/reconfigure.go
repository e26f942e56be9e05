package pair

// Reconfigured carries changed settings. The machine takes AutoProtect, the two of fencing,
// CheckpointTimeout, Retrigger and SyncTimeout from it. Timers that run keep their time.
type Reconfigured Config

func (Reconfigured) isEvent() {}

func (ev Reconfigured) applyTo(c *Config) {
	c.AutoProtect, c.Fencing, c.FencingRequired = ev.AutoProtect, ev.Fencing, ev.FencingRequired
	c.CheckpointTimeout, c.Retrigger, c.SyncTimeout = ev.CheckpointTimeout, ev.Retrigger, ev.SyncTimeout
	c.defaults()
}
