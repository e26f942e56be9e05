package server

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"colod/compare/report"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/site"
	"colod/coordinator/site/placement"
	"colod/internal/sys/diskspace"
)

// This file collects what this host contributes to the overview (overview.go): its share, which is
// the overview of this host and its VMs alone, and the details of one VM for the web page. A host
// "has a part" in a VM if the VM lists it, or if it has or is getting a copy.

// makeShare returns the overview of this host alone.
func (s *Server) makeShare() api.Overview {
	st := s.daemon.Status()
	o := s.shareStatus(&st)
	o.Hosts[0].Storage = s.cache.storage.get(overviewAge, overviewWait, s.listStorage)
	o.Hosts[0].Page = s.remote.describeURL(s.cfg)
	o.Hosts[0].CertificateEnd = s.id.Expires()
	if ends := slices.Collect(maps.Values(s.witness.CertificateEnds())); len(ends) > 0 {
		o.Hosts[0].WitnessCertificateEnd = slices.MinFunc(ends, time.Time.Compare)
	}
	if e := site.FollowWitness(s.cfg).Arbiter.Etcd; e != nil {
		o.Witness = e.Endpoints
	}
	for i := range o.Guests {
		g := &o.Guests[i]
		g.Cost = s.series.Cost(g.Status.Pair)
		if d := s.roster.Driver(g.Status.Pair); d != nil {
			g.Machine = s.describeMachine(d, &g.Status)
			if g.Cost != nil {
				g.Cost.Memory = placement.SecondaryMemory(g.Machine.Memory)
			}
			if g.Primary == "" {
				g.Primary = d.LastRecord().Primary
			}
		}
	}
	return o
}

// listStorage returns the size and free space of the file systems that hold state_dir and the
// images.
func (s *Server) listStorage() (all []api.FileSystem) {
	var vms []*config.Pair
	for _, d := range s.roster.Drivers() {
		vms = append(vms, d.Config())
	}
	for _, f := range diskspace.List(s.cfg.StateDir, config.ListOwnImages(vms)) {
		all = append(all, api.FileSystem{Path: f.Path, Size: f.Size, Free: f.Free})
	}
	return all
}

// describeMachine returns a VM's hosts and virtual hardware. The memory and processors of a running
// QEMU take precedence over the configured ones.
func (s *Server) describeMachine(d *driver.Driver, st *api.PairStatus) *api.GuestMachine {
	cfg := d.Config()
	m := &api.GuestMachine{Memory: uint64(cfg.VM.Memory), SMP: cfg.VM.SMP}
	if vm := st.VM; vm != nil && vm.Memory > 0 {
		m.Memory, m.SMP = vm.Memory, vm.SMP
	}
	for _, n := range cfg.Nodes {
		m.Nodes = append(m.Nodes, n.Name)
	}
	for _, disk := range cfg.Disks {
		m.Disks = append(m.Disks, api.MachineDisk{Path: disk.Path, Size: int64(disk.Size), Kind: disk.Kind})
	}
	// The guest agent is asked too, because the proxy learns an address only from ARP or a
	// neighbour advertisement, and only while the VM is protected.
	reported := s.listAgentIPs(d)
	for i, n := range cfg.Cards() {
		card := api.MachineCard{MAC: n.HardwareAddr().String(), Bridge: n.Bridge}
		ips := slices.Concat(s.listLearnedIPs(d.Name(), i), reported[card.MAC])
		slices.SortFunc(ips, netip.Addr.Compare)
		for _, ip := range slices.Compact(ips) {
			card.IPs = append(card.IPs, ip.String())
		}
		m.Cards = append(m.Cards, card)
	}
	return m
}

// listLearnedIPs returns the IP addresses that the proxy has seen on one of a VM's cards.
func (s *Server) listLearnedIPs(name string, card int) []netip.Addr {
	snap := s.LastSnapshot()
	for i := 0; snap != nil && i < len(snap.VMs); i++ {
		switch p := &snap.VMs[i]; {
		case p.Status.Pair != name:
		case card < len(p.Cards):
			return p.Cards[card].Addresses
		default:
			return p.Traffic.Addresses
		}
	}
	return nil
}

// agentAge is how long the addresses from a guest agent are cached.
const agentAge = time.Minute

// listAgentIPs returns a VM's IP addresses by MAC address, as its guest agent reports them, or nil
// without an agent. It never waits for the agent.
func (s *Server) listAgentIPs(d *driver.Driver) map[string][]netip.Addr {
	agent := d.Agent()
	if agent == nil {
		return nil
	}
	c, _ := s.cache.agents.LoadOrStore(d.Name(), new(cached[map[string][]netip.Addr]))
	return c.(*cached[map[string][]netip.Addr]).get(agentAge, 0, func() map[string][]netip.Addr {
		ctx, cancel := context.WithTimeout(s.ctx, overviewLimit)
		defer cancel()
		ips, err := agent.ListAddresses(ctx)
		if err != nil {
			s.log.Debug().Err(err).Str("pair", d.Name()).Msg("the guest agent reports no addresses")
		}
		return ips
	})
}

// listSettings returns all keys of a VM with their values. Those that may hold a password are
// hidden.
func listSettings(p *config.Pair) map[string]string {
	values := p.ListValues()
	for _, key := range []string{"vm.env", "fencing.command"} {
		if values[key] != "" {
			values[key] = "(hidden)"
		}
	}
	return values
}

// detailReports is how many of the latest divergence reports a VM's details include.
const detailReports = 50

// countedReports is how many of the latest divergence reports are counted by service. The page asks
// for that every few seconds, so it cannot be all of them.
const countedReports = 500

// serveOptionalDetails is serveDetails, but with optional=true it answers with empty details if
// this host does not have the VM. So the page can ask every host that a VM has used, although a
// spare may have forgotten the VM.
func (s *Server) serveOptionalDetails(w http.ResponseWriter, q *http.Request) {
	if _, has := s.daemon.VMStatus(q.PathValue("name")); !has && q.URL.Query().Get("optional") == "true" {
		reply(w, http.StatusOK, api.GuestDetails{Node: s.cfg.Node, Causes: map[string]uint64{}})
		return
	}
	s.ofVM(s.serveDetails)(w, q)
}

// serveDetails answers with a VM's settings, latest divergence reports and snapshots. The reports
// lack the bytes of the VM's output. A host that has no part in the VM does not get the clients'
// requests either.
func (s *Server) serveDetails(w http.ResponseWriter, q *http.Request, d *driver.Driver) {
	from, passed := q.Context().Value(fromHost{}).(string)
	isStranger := passed && !d.HasPart(from)
	a := api.GuestDetails{Node: s.cfg.Node, Causes: d.Reports.Stats().Reports.ByCause, Settings: listSettings(d.Config())}
	err := d.Reports.Read(report.Filter{Last: detailReports}, func(r *report.Report) error {
		// A stored report may name a cause that today's rules would not choose.
		r.Reconsider()
		if r.Bytes, r.Unpacked, r.Remedy = nil, nil, nil; isStranger {
			r.Request = ""
		}
		a.Reports = append(a.Reports, *r)
		return nil
	})
	if err != nil {
		s.log.Warn().Err(err).Msg("read reports")
	}
	if q.URL.Query().Get("by_service") == "true" {
		a.ByService = s.countByService(d)
	}
	if slices.ContainsFunc(d.Config().Disks, func(d config.Disk) bool { return d.Kind == "replicated" }) {
		if a.Snapshots, err = d.Disks().Snapshots(); err != nil {
			a.NoSnapshots = err.Error()
		}
	}
	reply(w, http.StatusOK, a)
}

// countByService adds a VM's latest reports up, as colod report summary does.
func (s *Server) countByService(d *driver.Driver) []report.ServiceCause {
	var latest []*report.Report
	err := d.Reports.Read(report.Filter{Last: countedReports}, func(r *report.Report) error {
		latest = append(latest, r)
		return nil
	})
	if err != nil {
		s.log.Warn().Err(err).Msg("read reports")
	}
	return report.Summarize(slices.Values(latest), time.Time{}, time.Time{}).ListByService()
}
