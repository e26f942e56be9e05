package server

import (
	"net/http"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/host/carry"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/preflight"
	"colod/coordinator/pair"
	"colod/coordinator/witness/registry"
)

// A spare has no entry of a VM until it is asked for a copy. This file lets it fetch the VM's
// description (its entry), and what a copy needs, from a host that has the VM.
//
// A spare is a host that the VM does not list, but that may be asked to run its secondary.

// describe gives another host the description of a VM of this host. The description holds no
// secrets.
func (s *Server) describe(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	spec, err := s.makeSpec(d)
	if err != nil {
		refuse(w, http.StatusInternalServerError, err.Error())
		return
	}
	reply(w, http.StatusOK, spec)
}

func (s *Server) makeSpec(d *driver.Driver) (registry.Spec, error) {
	text, err := config.EncodePair(d.Config())
	return registry.Spec{VM: d.Name(), Host: s.cfg.Node, Config: text, Updated: time.Now(), SpareBridge: s.cfg.Spare.Bridge}, err
}

// serveDemand tells another host what a copy of the VM would need there.
func (s *Server) serveDemand(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	spec, err := s.makeSpec(d)
	if err != nil {
		refuse(w, http.StatusInternalServerError, err.Error())
		return
	}
	p, record := d.Config(), d.LastRecord()
	reply(w, http.StatusOK, carry.Demand{
		Spec: spec, Needs: d.ReadNeeds(), CDs: machine.CDROMSizes(p), Data: preflight.MeasureData(p, s.cfg.StateDir),
		IsPrimary: record.Primary == s.cfg.Node, IsDeleted: pair.IsDeleted(record),
	})
}
