package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/coordinator/site/witnessmove"
	"colod/coordinator/trial"
	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
)

// This file has the daemon's side of colod witness accept, with which the hosts change to a new
// witness, or to a new address of their witness. Package witnessmove has the procedure. A witness
// and its successors form a "lineage". d.arb is this host's client of the witness.

var errNoEtcd = errors.New("the witness of this host is not etcd")

// AcceptWitness makes all hosts of the site use the etcd that now answers at the configured
// endpoints.
func (d *Daemon) AcceptWitness(ctx context.Context, target witnessmove.Site, force bool) (api.WitnessAnswer, error) {
	a, ok := d.arb.(*etcd.Witness)
	if !ok {
		return api.WitnessAnswer{}, errNoEtcd
	}
	c, err := a.Inspect(ctx)
	if err != nil {
		return api.WitnessAnswer{}, fmt.Errorf("%w: %w", witnessmove.ErrSilent, err)
	}
	defer c.Close()
	defer d.WakeRegistry()
	return witnessmove.Accept(ctx, target, d.cfg.Node, c, force)
}

// AnswerWitness returns what this host knows of its witness. If move is not nil, the host first
// changes to the witness or the address that move names.
func (d *Daemon) AnswerWitness(ctx context.Context, move *witnessmove.Move) (witnessmove.Report, error) {
	a, ok := d.arb.(*etcd.Witness)
	if !ok {
		return witnessmove.Report{}, errNoEtcd
	}
	if move == nil {
		return d.reportRecords(a)
	}
	if move.Endpoint != "" {
		if err := a.Relocate(ctx, move.Endpoint, func(from, to string) error { return site.SaveWitnessAddress(d.cfg.StateDir, from, to) }); err != nil {
			return witnessmove.Report{}, err
		}
		d.log.Info().Str("endpoint", move.Endpoint).Msg("the witness has a new address")
		return d.reportRecords(a)
	}
	c, err := a.Inspect(ctx)
	if err != nil {
		return witnessmove.Report{}, err
	}
	defer c.Close()
	before, err := d.reportRecords(a)
	if err == nil {
		err = witnessmove.CheckMove(before, c, *move)
	}
	if err == nil {
		err = a.MoveTo(move.To)
	}
	if err != nil {
		return witnessmove.Report{}, err
	}
	if before.Witness != move.To {
		d.log.Warn().Str("former", before.Witness).Str("identity", move.To).Msg("this host has left its witness for a new one")
	}
	for _, drv := range d.roster.Drivers() {
		drv.AnnounceWitness()
	}
	d.WakeRegistry()
	return d.reportRecords(a)
}

// reportRecords collects the newest ownership record that this host knows of each VM. It uses the
// records that this run of colod has seen, and the saved records. Those cover the VMs that have had
// no driver, or no answer from the witness, in this run.
func (d *Daemon) reportRecords(a *etcd.Witness) (witnessmove.Report, error) {
	report := witnessmove.Report{Witness: a.ID(), Peers: d.peers.Names()}
	if e := site.FollowWitness(d.cfg).Arbiter.Etcd; e != nil {
		report.Endpoint = e.Endpoints[0]
	}
	saved, err := driver.ListSavedRecords(d.cfg.StateDir)
	if err != nil {
		return report, err
	}
	newest := map[string]witness.Record{}
	add := func(r witness.Record) {
		// The record of a finished trial was removed.
		isFinishedTrial := trial.Is(r.VM) && d.roster.Driver(r.VM) == nil
		if r.Generation > newest[r.VM].Generation && !isFinishedTrial {
			newest[r.VM] = r
		}
	}
	for _, r := range a.Seen() {
		add(r)
		report.Learned = append(report.Learned, r.VM)
	}
	for _, note := range saved {
		// Only records from this witness, its predecessors and its successors count.
		if witnessmove.IsSameLineage(note.Witness, report.Witness) {
			add(note.Record)
		}
	}
	report.Records = slices.Collect(maps.Values(newest))
	for _, st := range collectStatuses(d.roster.Drivers(), (*driver.Driver).Status) {
		if st.State == pair.Unprotected.String() {
			report.Alone = append(report.Alone, st.Pair)
		}
	}
	return report, nil
}
