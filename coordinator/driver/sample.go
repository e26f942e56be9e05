package driver

import (
	"colod/coordinator/api"
	"colod/coordinator/health/metrics"
)

// Sample returns the VM's metrics: its status st, and the counters that the status lacks.
// d.views.traffic asks the data paths for their counters (view.go), and d.teller counts the faults
// in the VM's timeline (say.go).
func (d *Driver) Sample(st *api.PairStatus) metrics.VM {
	p, _ := d.views.traffic.ask()
	s := metrics.VM{Status: st, Traffic: p.Stats, Took: d.stats.Hists(), Reports: d.Reports.Stats(), Faults: d.teller.faults.Load()}
	if d.cfg.VM.RebootCrashed() { // otherwise the VM has no devices that report crashes
		s.Crashes = d.Crashes.Count()
	}
	for i := range p.cards {
		s.Cards = append(s.Cards, metrics.Card{MAC: d.cards.Name(i), Stats: p.cards[i]})
	}
	return s
}
