package coordinator

import (
	"encoding/json"
	"maps"
	"runtime"
	"slices"
	"time"

	"colod/coordinator/driver"
	"colod/coordinator/health/notify"
	"colod/coordinator/peer"
	"colod/coordinator/site/placement"
	"colod/coordinator/witness/registry"
	"colod/internal/sys/procstat"
	"colod/qmp/relay"
)

// This file describes the host: its QEMU, processors, memory and features. The description goes to
// the registry and to the other hosts, which use it to choose a host for a secondary. The registry
// is the part of the witness in which hosts publish such facts. Hosts send it to each other in the
// facts message, together with the state of their VMs.
//
// A view is the state of one VM as one host sees it. The timeline is the list that colod events
// shows. A fallback is a slower or weaker way in which colod works because a host lacks something.

// factsKind is the kind of the message in which a host describes itself.
const factsKind = "facts"

// facts is the message in which a host describes itself and its VMs.
type facts struct {
	Host  registry.Node   `json:"node"`
	Views []registry.View `json:"views"`           // null: not included in this message
	Tries bool            `json:"tries,omitempty"` // always true; see registry/features.go
	// Told is what administrators were notified of, by VM.
	Told map[string]notify.Told `json:"told,omitempty"`
	// TimeLost is the time that each VM's clock has lost, for the VMs whose primary is on the
	// sender.
	TimeLost map[string]time.Duration `json:"time_lost,omitempty"`
	// Site is the digest of the sender's description of the site.
	Site string `json:"site,omitempty"`
	// Timeline is the digest of the sender's timeline.
	Timeline string `json:"timeline,omitempty"`
	// Fallbacks are the fallbacks of the VMs on the sender, by VM.
	Fallbacks map[string]peer.VMFallbacks `json:"fallbacks,omitempty"`
}

// factsEvery is how often the facts message is sent.
const factsEvery = 10 * time.Second

// learnFacts finds out what the host's QEMU and processors can run, and stores the result.
func (d *Daemon) learnFacts() {
	f := d.opt.Platform.Facts(d.ctx, d.roster.Applied().OwnQEMU())
	if d.ctx.Err() == nil {
		d.facts.Store(&f)
	}
}

// entry returns this host's description of itself.
func (d *Daemon) entry() registry.Node {
	var e registry.Node
	if learned := d.facts.Load(); learned != nil {
		e = *learned
	}
	e.Name, e.Boot, e.Updated, e.Colod, e.Domain = d.cfg.Node, d.boot, time.Now(), d.opt.Version, d.cfg.Domain
	e.CPUs, e.Spare, e.Answers = runtime.NumCPU(), d.cfg.Spare.Bridge != "", slices.Clone(d.features)
	if e.Spare {
		e.Env = slices.Sorted(maps.Keys(d.roster.Applied().OwnEnv()))
	}
	self := d.roster.Self()
	e.Address, e.Paths = self.Address, self.Paths
	e.MemTotal, e.MemFree, _ = procstat.HostMemory() // unknown memory counts as no memory
	e.MemShort = relay.MemoryIsShort()
	e.MemFree = driver.Unreserved(e.MemFree, d.roster.Drivers())
	inMaintenance := 0
	for _, drv := range d.roster.Drivers() {
		e.Pairs = append(e.Pairs, drv.Name())
		if drv.QEMU() != nil {
			e.Running++
		}
		if drv.Maintained() {
			inMaintenance++
		}
	}
	if inMaintenance > 0 && inMaintenance == len(e.Pairs) {
		e.Maintenance = "all VMs of this host are in maintenance"
	}
	return e
}

// Own returns the facts of this host.
func (d *Daemon) Own() placement.Facts {
	e := d.entry()
	f := peer.FactsOf(&e)
	f.Maintenance = "" // as in peer.Set.Candidates
	return f
}

func (d *Daemon) sendFacts(to string) {
	vms := collectStatuses(d.roster.Drivers(), (*driver.Driver).Status)
	f := facts{Host: d.entry(), Views: makeViews(vms), Fallbacks: peer.CollectFallbacks(vms), Tries: true, Told: d.notifier.Load().Told(), TimeLost: map[string]time.Duration{}, Site: d.roster.Digest()}
	for _, drv := range d.roster.Drivers() {
		if lost, primary := drv.TimeLost(); primary {
			f.TimeLost[drv.Name()] = lost
		}
	}
	f.Timeline = d.timeline.Digest()
	d.peers.Send(to, peer.HostItself, factsKind, f)
}

// tellFacts sends this host's facts to all connected hosts: regularly, and whenever a host
// connects.
func (d *Daemon) tellFacts() {
	t := time.NewTicker(factsEvery)
	defer t.Stop()
	for {
		d.learnFacts()
		for _, name := range d.peers.Names() {
			if d.peers.Connected(name) {
				d.sendFacts(name)
			}
		}
		select {
		case <-d.ctx.Done():
			return
		case <-t.C:
		case <-d.met:
		}
	}
}

// takeFacts gives each part of the daemon its share of another host's facts message.
func (d *Daemon) takeFacts(from string, body []byte) {
	var f facts
	if err := json.Unmarshal(body, &f); err != nil || f.Host.Name != from {
		d.log.Warn().Str("peer", from).Err(err).Msg("the other host's description of itself cannot be read")
		return
	}
	d.timeline.CompareDigest(from, f.Timeline)
	d.notifier.Load().Heard(f.Told)
	for name, lost := range f.TimeLost {
		if drv := d.roster.Driver(name); drv != nil {
			drv.InheritTimeLost(lost)
		}
	}
	f.Host.Updated = time.Now() // by this host's clock, so that it gives the entry's age
	isKnown := d.peers.Keep(from, &peer.Report{Entry: f.Host, Site: f.Site, Views: f.Views, Fallbacks: f.Fallbacks})
	// If the two hosts have different settings of the site, the roster has to exchange them.
	if isKnown && f.Site != "" && f.Site != d.roster.Digest() {
		d.roster.Wake()
	}
}
