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
	"colod/coordinator/guest"
	"colod/coordinator/internal/settings"
	"colod/coordinator/pair"
	"colod/coordinator/registry"
	"colod/coordinator/statefile"
	"colod/coordinator/trial"
	"colod/internal/site/vmfiles"
	"colod/internal/util/termsafe"
	"colod/qmp/disk"
)

// takenPair is the file in which a node keeps the description of a pair that does
// not list it, while it takes part in it.
type takenPair struct {
	Spec registry.Spec `json:"spec"`
	Tap  string        `json:"tap"`
	// OwnCDs are the CD images that belong to this VM alone, and that this host had to fetch.
	OwnCDs []string `json:"own_cds,omitempty"`
}

const takenKind = "colod-guest-1"

func (r *Roster) takenDir() string { return filepath.Join(r.cfg.StateDir, "guests") }

func (r *Roster) takenFile(name string) string { return filepath.Join(r.takenDir(), name) }

// takenCopy is a second file with the same content. Without either, nobody here could serve the VM,
// and no other host may.
func (r *Roster) takenCopy(name string) string {
	return filepath.Join(r.cfg.StateDir, "pairs", name, "guest")
}

func (r *Roster) writeTaken(g *takenPair) error {
	return errors.Join(statefile.Write(r.takenFile(g.Spec.Pair), takenKind, g), statefile.Write(r.takenCopy(g.Spec.Pair), takenKind, g))
}

func (r *Roster) removeTaken(name string) error {
	return errors.Join(statefile.Remove(r.takenCopy(name)), statefile.Remove(r.takenFile(name)))
}

// repairTaken makes both files of each pair equal to the newer one that can be read.
func (r *Roster) repairTaken() {
	pairs, _ := os.ReadDir(filepath.Join(r.cfg.StateDir, "pairs")) // none on a new host
	for _, e := range pairs {
		var first, second takenPair
		errFirst, errSecond := statefile.Read(r.takenFile(e.Name()), takenKind, &first), statefile.Read(r.takenCopy(e.Name()), takenKind, &second)
		if errSecond == nil && (errFirst != nil || second.Spec.Updated.After(first.Spec.Updated)) {
			r.log.Warn().AnErr("read", errFirst).AnErr("write", r.writeTaken(&second)).Str("pair", e.Name()).Msg("the VM's description is restored from its second file")
		} else if errFirst == nil && errSecond != nil {
			_ = r.writeTaken(&first) // the next start tries again
		}
	}
}

// maxTaken is how many such pairs a node takes: their taps' names end in two digits.
const maxTaken = 100

// HandleUnknown takes a message about a pair that this node has no driver for.
// On a spare node, the request for a secondary makes one.
func (r *Roster) HandleUnknown(from, name, kind string, body []byte) {
	if trial.Is(name) {
		return // it was removed here, and is about to be there
	}
	spare := r.cfg.Spare.Bridge != "" && r.daemon.Registry() != nil && !r.IsRemoved(r.cfg.Node)
	if !spare || kind != (pair.Prepare{}).Kind() {
		if msg, err := pair.DecodeMessage(kind, body); err == nil && kind == (pair.Prepare{}).Kind() { // it was ready before a reload removed the pair
			refusal := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: "the configuration of host " + r.cfg.Node + " has no such VM", Cause: pair.CauseOther}
			r.daemon.Send(from, name, refusal.Kind(), refusal)
		}
		if !spare && kind != (pair.Status{}).Kind() {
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
		r.daemon.Send(from, name, refusal.Kind(), refusal)
		return
	}
	body = bytes.Clone(body) // it is the link's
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
		d, err := r.joinPair(from, name)
		r.mu.Lock()
		delete(r.making, name)
		r.mu.Unlock()
		if err != nil {
			r.log.Warn().Err(err).Str("pair", name).Str("peer", from).Msg("this spare host cannot take the VM")
			refusal := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: termsafe.Foreign(r.cfg.Node + ": " + err.Error()), Cause: pair.CauseOther}
			r.daemon.Send(from, name, refusal.Kind(), refusal)
			return
		}
		d.Peers.Meet(from)
		d.Message(from, kind, body)
	}()
}

// joinPair makes the driver of a pair that does not list this node, from its
// description by the node that asks.
func (r *Roster) joinPair(from, name string) (*driver.Driver, error) {
	ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Arbiter.Limit())
	defer cancel()
	spec, err := r.daemon.FetchSpec(ctx, from, name)
	if err != nil {
		return nil, err
	}
	if spec.Pair == "" {
		return nil, fmt.Errorf("the registry has no description of VM %s", name)
	}
	g, p, err := r.admitTaken(spec)
	if err != nil {
		return nil, err
	}
	// On disk before anything is made of it: after a crash the devices and the
	// VM are found again.
	if err := r.writeTaken(g); err != nil {
		return nil, err
	}
	if err := r.openTaken(p); err != nil {
		return nil, errors.Join(err, r.removeTaken(name))
	}
	r.log.Info().Str("pair", name).Str("described_by", spec.Node).Str("tap", g.Tap).Msg("this spare host takes the VM")
	return r.Driver(name), nil
}

// admitTaken makes this host's entry of another host's description, if the rules of a spare allow it.
func (r *Roster) admitTaken(spec registry.Spec) (*takenPair, *config.Pair, error) {
	tap, err := r.freeTap()
	if err != nil {
		return nil, nil, err
	}
	g := &takenPair{Spec: spec, Tap: tap}
	p, err := r.decodeSpec(spec)
	if err != nil {
		return nil, nil, err
	}
	if g.Spec.SpareBridge, err = r.describeCards(g).Settle(p); err != nil {
		return nil, nil, err
	}
	p = r.describeCards(g).Place(p)
	g.OwnCDs = slices.DeleteFunc(listLackingCDs(p), func(path string) bool { return !vmfiles.IsOwnCD(path) })
	return g, p, errors.Join(r.applied.Load().MakeOwn(p, r.listServed()...), checkVacant(p, r.cfg.StateDir))
}

func (r *Roster) listServed() (all []*config.Pair) {
	for _, d := range r.Drivers() {
		all = append(all, d.Config())
	}
	return all
}

// checkVacant refuses a pair whose disks would be copied over images that are here already. Nobody who knows this node has chosen their paths.
func checkVacant(p *config.Pair, stateDir string) error {
	l := guest.Disks(p, stateDir)
	if _, err := os.Stat(l.Dir); !errors.Is(err, fs.ErrNotExist) {
		return nil // this node has had the guest before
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
	p, err := config.CheckPair("description of VM "+spec.Pair+" by host "+spec.Node, spec.Config)
	if err != nil {
		return nil, err
	}
	if p.Name != spec.Pair {
		return nil, fmt.Errorf("the description of VM %s is of VM %s", spec.Pair, p.Name)
	}
	p.Fencing = r.cfg.Fencing
	return p, nil
}

func (r *Roster) decodeTaken(g *takenPair) (*config.Pair, error) {
	p, err := r.decodeSpec(g.Spec)
	if err != nil {
		return nil, err
	}
	return r.describeCards(g).Place(p), nil
}

func (r *Roster) describeCards(g *takenPair) settings.SpareCards {
	return settings.SpareCards{Tap: g.Tap, Bridge: r.cfg.Spare.Bridge, TheirBridge: g.Spec.SpareBridge}
}

func (r *Roster) openTaken(p *config.Pair) error {
	for _, node := range p.Nodes {
		r.daemon.Know(node)
	}
	if err := r.Add(p); err != nil {
		return err
	}
	d := r.Driver(p.Name)
	for _, node := range p.Nodes {
		d.Peers.Tell(node.Name)
	}
	return nil
}

// freeTap is a name for the tap of one more guest.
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

// resumeTaken makes the drivers of the pairs that this node took part in when
// it was ended. It runs before the links are started.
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
		g := &takenPair{}
		err := statefile.Read(r.takenFile(e.Name()), takenKind, g)
		if err == nil && r.Driver(g.Spec.Pair) != nil {
			err = r.removeTaken(e.Name()) // the configuration has it meanwhile
			if err == nil {
				continue
			}
		}
		if err == nil {
			var p *config.Pair
			if p, err = r.decodeTaken(g); err == nil {
				if why := r.cfg.MakeOwn(p); why != nil { // an earlier release took it, and the guest may run here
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

// restWait is how long a node that a pair does not list goes on waiting as one
// of its standbys after it was let go.
const restWait = time.Minute

// retireTaken ends the drivers of pairs that do not list this node, or that the site has
// removed, once they have nothing to do with it any more.
func (r *Roster) retireTaken() {
	t := time.NewTicker(restWait / 4)
	defer t.Stop()
	idle := map[string]time.Time{}
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-t.C:
		}
		for _, d := range r.Drivers() {
			name := d.Name()
			taken, _ := r.findTaken(name)
			isGone := taken != nil && len(r.site.Description().ListHosts(name)) == 0 && !r.site.IsLost()
			if d.Config().NodeOf(r.cfg.Node).Name != "" && !isGone {
				continue
			}
			if !d.Needless() {
				delete(idle, name)
				continue
			}
			if idle[name].IsZero() {
				idle[name] = time.Now()
			}
			if time.Since(idle[name]) >= restWait {
				delete(idle, name)
				r.work.Go(func() { r.Retire(d) }) // it may take long, and others wait
			}
		}
	}
}

// Retire ends a driver for good. Until that is done, no new one is made for the pair.
func (r *Roster) Retire(d *driver.Driver) {
	r.changing.Lock()
	defer r.changing.Unlock()
	r.retireLocked(d)
}

// findTaken returns the entry of a pair that this node runs as a spare, and what it has kept of the
// description; nil for all other pairs.
func (r *Roster) findTaken(name string) (*config.Pair, *takenPair) {
	var g takenPair
	if d := r.Driver(name); d != nil && findPair(r.applied.Load().Pairs, name) == nil && statefile.Read(r.takenFile(name), takenKind, &g) == nil {
		return d.Config(), &g
	}
	return nil, nil
}

// keepTaken writes the entry with which a spare node runs a pair now.
func (r *Roster) keepTaken(p *config.Pair, was *takenPair) error {
	text, err := config.EncodePair(p)
	if err != nil {
		return err
	}
	spec := registry.Spec{Pair: p.Name, Node: was.Spec.Node, Config: text, Updated: time.Now(), SpareBridge: was.Spec.SpareBridge}
	return r.writeTaken(&takenPair{Spec: spec, Tap: p.Network.Tap, OwnCDs: was.OwnCDs})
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
	if board := r.daemon.Registry(); board != nil {
		ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Arbiter.Limit())
		defer cancel()
		err = errors.Join(err, board.Forget(ctx, d.Name(), r.cfg.Node))
	}
	r.log.Info().AnErr("error", err).Str("pair", d.Name()).Msg("the VM no longer uses this spare host")
}
