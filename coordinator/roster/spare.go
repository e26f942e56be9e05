package roster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/vmfiles"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/coordinator/trial"
	"colod/coordinator/witness/registry"
	"colod/internal/util/statefile"
	"colod/internal/util/termsafe"
	"colod/qmp/disk"
)

// This file lets a spare host run the secondary of a VM that does not list the host. When a primary
// asks, the spare fetches the VM's entry, stores it, and makes a driver. Such a VM is called
// "taken". The driver ends when the VM no longer needs this host.
//
// A spare is a host with the key spare.bridge in its file. An entry is the configuration of one VM,
// and a driver runs one VM on this host. The message pair.Prepare is the request for a secondary.

// takenVM is what a spare stores about a taken VM, for as long as it serves the VM. Spec has the
// entry as another host has described it, and Tap is the tap of the first network card here.
type takenVM struct {
	Spec registry.Spec `json:"spec"`
	Tap  string        `json:"tap"`
	// OwnCDs are the CD images that belong to this VM alone, and that this host had to fetch.
	OwnCDs []string `json:"own_cds,omitempty"`
}

const takenKind = "colod-guest-1"

func (r *Roster) takenDir() string { return filepath.Join(r.cfg.StateDir, "guests") }

func (r *Roster) takenFile(name string) string { return filepath.Join(r.takenDir(), name) }

// takenCopy returns the path of a second file with the content of takenFile. If the content were
// lost, this host could not serve the VM, while no other host may be allowed to.
func (r *Roster) takenCopy(name string) string {
	return filepath.Join(r.cfg.StateDir, "pairs", name, "guest")
}

func (r *Roster) writeTaken(g *takenVM) error {
	return errors.Join(statefile.Write(r.takenFile(g.Spec.VM), takenKind, g), statefile.Write(r.takenCopy(g.Spec.VM), takenKind, g))
}

func (r *Roster) removeTaken(name string) error {
	return errors.Join(statefile.Remove(r.takenCopy(name)), statefile.Remove(r.takenFile(name)))
}

// repairTaken rewrites both files of a taken VM if one of them cannot be read, or if the second
// file is the newer one.
func (r *Roster) repairTaken() {
	vms, _ := os.ReadDir(filepath.Join(r.cfg.StateDir, "pairs")) // none on a new host
	for _, e := range vms {
		var first, second takenVM
		errFirst, errSecond := statefile.Read(r.takenFile(e.Name()), takenKind, &first), statefile.Read(r.takenCopy(e.Name()), takenKind, &second)
		if errSecond == nil && (errFirst != nil || second.Spec.Updated.After(first.Spec.Updated)) {
			r.log.Warn().AnErr("read", errFirst).AnErr("write", r.writeTaken(&second)).Str("pair", e.Name()).Msg("the VM's description is restored from its second file")
		} else if errFirst == nil && errSecond != nil {
			_ = r.writeTaken(&first) // the next start tries again
		}
	}
}

// maxTaken is how many VMs a spare takes at most, because the names of their taps end in two
// digits.
const maxTaken = 100

// HandleUnknown handles a message about a VM for which this host has no driver. On a spare, a
// request for a secondary makes the driver. Any other host refuses that request.
func (r *Roster) HandleUnknown(from, name, kind string, body []byte) {
	if trial.Is(name) {
		return // the trial VM was removed here, and the sender is about to remove it too
	}
	isSpare := r.cfg.Spare.Bridge != "" && r.registry != nil && !r.IsRemoved(r.cfg.Node)
	if !isSpare || kind != (pair.Prepare{}).Kind() {
		// The primary may have seen this host as ready before a reload removed the VM here.
		if msg, err := pair.DecodeMessage(kind, body); err == nil && kind == (pair.Prepare{}).Kind() {
			refusal := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: "the configuration of host " + r.cfg.Node + " has no such VM", Cause: pair.CauseOther}
			r.peers.Send(from, name, refusal.Kind(), refusal)
		}
		if !isSpare && kind != (pair.Status{}).Kind() {
			r.log.Warn().Str("peer", from).Str("pair", name).Str("kind", kind).Msg("message about a VM that the two hosts do not share; compare the configurations")
		}
		return
	}
	msg, err := pair.DecodeMessage(kind, body)
	if err != nil {
		r.log.Warn().Err(err).Str("peer", from).Msg("message of the other host refused")
		return
	}
	if r.daemon.Departs() {
		refusal := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: "host " + r.cfg.Node + " is being shut down", Cause: pair.CauseOther}
		r.peers.Send(from, name, refusal.Kind(), refusal)
		return
	}
	body = bytes.Clone(body) // the link owns the original buffer
	r.mu.Lock()
	busy := r.making[name] || r.closed
	if !busy {
		r.making[name] = true
		r.work.Add(1)
	}
	r.mu.Unlock()
	if busy {
		return
	}
	go func() {
		defer r.work.Done()
		d, err := r.joinAsSpare(from, name)
		r.mu.Lock()
		delete(r.making, name)
		r.mu.Unlock()
		if err != nil {
			r.log.Warn().Err(err).Str("pair", name).Str("peer", from).Msg("this spare host cannot take the VM")
			refusal := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: termsafe.Foreign(r.cfg.Node + ": " + err.Error()), Cause: pair.CauseOther}
			r.peers.Send(from, name, refusal.Kind(), refusal)
			return
		}
		d.Peers.Meet(from)
		d.Message(from, kind, body)
	}()
}

// joinAsSpare makes the driver of a VM that does not list this host. It fetches the VM's entry from
// the host that has asked for a secondary.
func (r *Roster) joinAsSpare(from, name string) (*driver.Driver, error) {
	ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Arbiter.Limit())
	defer cancel()
	spec, err := r.fetchSpec(ctx, from, name)
	if err != nil {
		return nil, err
	}
	return r.takeVM(spec)
}

// takeVM makes the driver of a VM from another host's entry.
func (r *Roster) takeVM(spec registry.Spec) (*driver.Driver, error) {
	name := spec.VM
	// admitTaken knows the taps and files of other VMs only from their drivers. So no other VM may
	// get or lose its driver until this VM has one.
	r.changing.Lock()
	defer r.changing.Unlock()
	g, p, err := r.admitTaken(spec)
	if err != nil {
		return nil, err
	}
	// Store the entry before anything is made from it, so that colod finds the devices and the QEMU
	// again after a crash.
	if err := r.writeTaken(g); err != nil {
		return nil, err
	}
	if err := r.openTaken(p); err != nil {
		return nil, errors.Join(err, r.removeTaken(name))
	}
	r.log.Info().Str("pair", name).Str("described_by", spec.Host).Str("tap", g.Tap).Msg("this spare host takes the VM")
	return r.Driver(name), nil
}

// admitTaken turns another host's entry of a VM into an entry for this host. It fails if the rules
// for a spare refuse the entry. It stores nothing.
func (r *Roster) admitTaken(spec registry.Spec) (*takenVM, *config.Pair, error) {
	tap, err := r.freeTap()
	if err != nil {
		return nil, nil, err
	}
	g := &takenVM{Spec: spec, Tap: tap}
	p, err := r.decodeSpec(spec)
	if err != nil {
		return nil, nil, err
	}
	// Settle decides which of the other host's bridges is this host's spare.bridge. Place then
	// gives the cards this host's taps and bridges.
	if g.Spec.SpareBridge, err = r.describeCards(g).Settle(p); err != nil {
		return nil, nil, err
	}
	p = r.describeCards(g).Place(p)
	g.OwnCDs = slices.DeleteFunc(listLackingCDs(p), func(path string) bool { return !vmfiles.IsOwnCD(path) })
	// MakeOwn gives p this host's QEMU, environment and fencing, and applies the rules for a spare.
	return g, p, errors.Join(r.applied.Load().MakeOwn(p, r.listServed()...), checkVacant(p, r.cfg.StateDir))
}

// listServed returns the entries of the VMs that have a driver.
func (r *Roster) listServed() (all []*config.Pair) {
	for _, d := range r.Drivers() {
		all = append(all, d.Config())
	}
	return all
}

// checkVacant refuses a VM whose disks would be copied over images that exist on this host already.
// The paths were chosen on another host, so they may name unrelated files here.
func checkVacant(p *config.Pair, stateDir string) error {
	l := machine.Disks(p, stateDir)
	if _, err := os.Stat(l.Dir); !errors.Is(err, fs.ErrNotExist) {
		return nil // this host has had the VM before, so the images are the VM's
	}
	for i := range l.Disks {
		d := &l.Disks[i]
		if d.Kind != disk.Replicated {
			continue
		}
		if blank, err := d.Blank(); blank || errors.Is(err, fs.ErrNotExist) {
			continue
		}
		return fmt.Errorf("%s is not empty on this host, and may be something else than the VM's disk: move or clear it, or list the VM in this host's configuration", d.Path)
	}
	return nil
}

// decodeSpec returns the entry as the other host has described it, with this host's fencing.
func (r *Roster) decodeSpec(spec registry.Spec) (*config.Pair, error) {
	p, err := config.CheckPair("description of VM "+spec.VM+" by host "+spec.Host, spec.Config)
	if err != nil {
		return nil, err
	}
	if p.Name != spec.VM {
		return nil, fmt.Errorf("the description of VM %s is of VM %s", spec.VM, p.Name)
	}
	p.Fencing = r.cfg.Fencing
	return p, nil
}

// decodeTaken returns the stored entry of a taken VM, with this host's taps and bridges.
func (r *Roster) decodeTaken(g *takenVM) (*config.Pair, error) {
	p, err := r.decodeSpec(g.Spec)
	if err != nil {
		return nil, err
	}
	return r.describeCards(g).Place(p), nil
}

func (r *Roster) describeCards(g *takenVM) site.SpareCards {
	return site.SpareCards{Tap: g.Tap, Bridge: r.cfg.Spare.Bridge, TheirBridge: g.Spec.SpareBridge}
}

// openTaken makes the driver of a taken VM, and the links to the VM's hosts.
func (r *Roster) openTaken(p *config.Pair) error {
	for _, host := range p.Nodes {
		r.peers.Add(host)
	}
	if err := r.Add(p); err != nil {
		return err
	}
	d := r.Driver(p.Name)
	for _, host := range p.Nodes {
		d.Peers.Tell(host.Name)
	}
	return nil
}

// freeTap returns an unused name for the tap of one more taken VM.
func (r *Roster) freeTap() (string, error) {
	used := map[string]bool{}
	for _, d := range r.Drivers() {
		for _, card := range d.Config().Cards() {
			used[card.Tap] = true
		}
	}
	for i := range maxTaken {
		if tap := fmt.Sprintf("%s%02d", r.cfg.Spare.Tap, i); !used[tap] {
			return tap, nil
		}
	}
	return "", fmt.Errorf("this host has taken %d VMs already", maxTaken)
}

// resumeTaken makes the drivers of the VMs that this host served as a spare when colod ended. It
// runs before the links are started.
func (r *Roster) resumeTaken() {
	r.repairTaken()
	entries, err := os.ReadDir(r.takenDir())
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			r.log.Error().Err(err).Msg("VMs of other hosts cannot be taken up again")
		}
		return
	}
	for _, e := range entries {
		if !e.Type().IsRegular() || e.Name()[0] == '.' {
			continue
		}
		g := &takenVM{}
		err := statefile.Read(r.takenFile(e.Name()), takenKind, g)
		if err == nil && r.Driver(g.Spec.VM) != nil {
			err = r.removeTaken(e.Name()) // the configuration has the VM by now
			if err == nil {
				continue
			}
		}
		if err == nil {
			var p *config.Pair
			if p, err = r.decodeTaken(g); err == nil {
				// Only warn, because this host has accepted the entry once, and the VM may run
				// here.
				if why := r.cfg.MakeOwn(p); why != nil {
					r.log.Warn().Err(why).Str("pair", e.Name()).Msg("this spare host would not take the VM again")
				}
				err = r.openTaken(p)
			}
		}
		if err != nil {
			r.log.Error().Err(err).Str("pair", e.Name()).Msg("the VM is not resumed; the output of its QEMU here stays blocked")
		}
	}
}

// restWait is how long a host that a VM does not list stays ready for that VM after it is no longer
// needed.
const restWait = time.Minute

// retireTaken ends the drivers of VMs that do not list this host, or that the site has removed,
// once the VM has not needed this host for restWait. It runs until the daemon ends.
func (r *Roster) retireTaken() {
	t := time.NewTicker(restWait / 4)
	defer t.Stop()
	needlessSince := map[string]time.Time{}
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-t.C:
		}
		for _, d := range r.Drivers() {
			name := d.Name()
			taken, _ := r.findTaken(name)
			// No host describes the VM any more. That means nothing if this host has lost its
			// description.
			isGone := taken != nil && len(r.site.Description().ListHosts(name)) == 0 && !r.site.IsLost()
			if d.Config().NodeOf(r.cfg.Node).Name != "" && !isGone {
				continue
			}
			if !d.Needless() {
				delete(needlessSince, name)
				continue
			}
			if needlessSince[name].IsZero() {
				needlessSince[name] = time.Now()
			}
			if time.Since(needlessSince[name]) >= restWait {
				delete(needlessSince, name)
				r.work.Go(func() { r.Retire(d) }) // it may take long, and must not delay other VMs
			}
		}
	}
}

// Retire ends a driver for good. Until that is done, no new driver is made for the VM.
func (r *Roster) Retire(d *driver.Driver) {
	r.changing.Lock()
	defer r.changing.Unlock()
	r.retireLocked(d)
}

// findTaken returns the present entry of a VM that this host serves as a spare, and what the host
// has stored about it. Both are nil for any other VM.
func (r *Roster) findTaken(name string) (*config.Pair, *takenVM) {
	var g takenVM
	if d := r.Driver(name); d != nil && findVM(r.applied.Load().Pairs, name) == nil && statefile.Read(r.takenFile(name), takenKind, &g) == nil {
		return d.Config(), &g
	}
	return nil, nil
}

// keepTaken stores p as the entry with which this spare now serves the VM.
func (r *Roster) keepTaken(p *config.Pair, was *takenVM) error {
	text, err := config.EncodePair(p)
	if err != nil {
		return err
	}
	spec := registry.Spec{VM: p.Name, Host: was.Spec.Host, Config: text, Updated: time.Now(), SpareBridge: was.Spec.SpareBridge}
	return r.writeTaken(&takenVM{Spec: spec, Tap: p.Network.Tap, OwnCDs: was.OwnCDs})
}

// retireLocked is Retire for a caller that holds r.changing.
func (r *Roster) retireLocked(d *driver.Driver) {
	_, taken := r.findTaken(d.Name())
	r.mu.Lock()
	if r.closed || r.drivers[d.Name()] != d {
		r.mu.Unlock()
		return
	}
	r.making[d.Name()] = true
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.making, d.Name())
	}()
	r.takeOut(d.Name())
	r.mu.Unlock()
	d.Rest(false)
	err := errors.Join(d.Close(false), r.removeFetchedCDs(taken), r.removeTaken(d.Name()))
	if board := r.registry; board != nil {
		ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Arbiter.Limit())
		defer cancel()
		err = errors.Join(err, board.Forget(ctx, d.Name(), r.cfg.Node))
	}
	r.log.Info().AnErr("error", err).Str("pair", d.Name()).Msg("the VM no longer uses this spare host")
}
