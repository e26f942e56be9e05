package driver

import (
	"context"
	"errors"
	"reflect"

	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/site"
)

// Reconfigure makes p the VM's entry, which is its part of the configuration. The VM stays
// protected. It refuses an entry that differs in a key which needs a new driver. After any other
// error, call it again.
//
// The hosts need not do this at the same time. Only the primary's host compares output and starts
// checkpoints, and in each checkpoint it tells the other host whether output is buffered.
func (d *Driver) Reconfigure(ctx context.Context, p *config.Pair) error {
	if why := site.ExplainNewSecondary(d.cfg, p); why != "" {
		return errors.New("the VM needs a new secondary: " + why)
	}
	err := d.loop.callIn(ctx, func() {
		old := d.Config()
		if old.Hold != p.Hold || !reflect.DeepEqual(old.Tolerances, p.Tolerances) {
			d.cards.Reconfigure(p)
			d.Reports.Tolerances.Init(p.Tolerances)
		}
		d.loop.machine.SetIntervals(d.cadence.Reconfigure(p))
		d.entry.Store(p) // after the cadence, because this restarts the cadence's sampler
		d.step(pair.Tick{Now: d.loop.now()})
		d.step(pair.Reconfigured(fillSettings(pair.Config{Self: d.host, Peers: p.Peers(d.host), First: p.First(d.host)}, p)))
	})
	if err == nil {
		for _, name := range p.Peers(d.host) {
			d.Peers.Meet(name)
		}
	}
	return err
}

// fillSettings returns c with those keys of an entry that can change while the pair machine runs.
func fillSettings(c pair.Config, p *config.Pair) pair.Config {
	c.AutoProtect, c.Fencing, c.FencingRequired = p.AutoProtect, p.Fencing.Used(), p.Fencing.Required
	c.CheckpointTimeout, c.Retrigger, c.SyncTimeout = p.Checkpoint.Timeout.D(), p.Checkpoint.Retrigger.D(), p.Checkpoint.SyncTimeout.D()
	return c
}
