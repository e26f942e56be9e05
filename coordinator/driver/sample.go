package driver

import (
	"colod/coordinator/api"
	"colod/coordinator/metrics"
)

// Sample adds to a status what the status does not tell.
func (d *Driver) Sample(st *api.PairStatus) metrics.Pair {
	p, _ := d.views.traffic.ask()
	s := metrics.Pair{Status: st, Traffic: p.Stats, Took: d.stats.Hists(), Reports: d.Reports.Stats(), Faults: d.teller.faults.Load()}
	if d.cfg.VM.RebootCrashed() { // else it has no devices that tell of crashes
		s.Crashes = d.Crashes.Count()
	}
	for i := range p.cards {
		s.Cards = append(s.Cards, metrics.Card{MAC: d.cards.Name(i), Stats: p.cards[i]})
	}
	return s
}
