package coordinator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/guest"
	"colod/coordinator/pair"
	"colod/coordinator/registry"
	"colod/coordinator/statefile"
	"colod/coordinator/trial"
	"colod/internal/util/termsafe"
	"colod/qmp/disk"
)

// takenPair is the file in which a node keeps the description of a pair that does
// not list it, while it takes part in it.
type takenPair struct {
	Spec registry.Spec `json:"spec"`
	Tap  string        `json:"tap"`
}

const takenKind = "colod-guest-1"

func (n *Node) takenDir() string { return filepath.Join(n.cfg.StateDir, "guests") }

func (n *Node) takenFile(name string) string { return filepath.Join(n.takenDir(), name) }

// maxTaken is how many such pairs a node takes: their taps' names end in two digits.
const maxTaken = 100

// unknownPair takes a message about a pair that this node has no driver for.
// On a spare node, the request for a secondary makes one.
func (n *Node) unknownPair(from, name, kind string, body []byte) {
	if trial.Is(name) {
		return // it was removed here, and is about to be there
	}
	spare := n.cfg.Spare.Bridge != "" && n.Registry() != nil
	if !spare || kind != (pair.Prepare{}).Kind() {
		if msg, err := pair.DecodeMessage(kind, body); err == nil && kind == (pair.Prepare{}).Kind() { // it was ready before a reload removed the pair
			r := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: "the configuration of " + n.cfg.Node + " has no such pair"}
			n.Send(from, name, r.Kind(), r)
		}
		if !spare && kind != (pair.Status{}).Kind() {
			n.log.Warn().Str("peer", from).Str("pair", name).Str("kind", kind).Msg("message about a pair that the two nodes do not share; compare the configurations")
		}
		return
	}
	msg, err := pair.DecodeMessage(kind, body)
	if err != nil {
		n.log.Warn().Err(err).Str("peer", from).Msg("message of the other node refused")
		return
	}
	if n.departs() {
		r := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: "the host of " + n.cfg.Node + " is being shut down"}
		n.Send(from, name, r.Kind(), r)
		return
	}
	body = bytes.Clone(body) // it is the link's
	n.mu.Lock()
	busy := n.making[name] || n.closed
	if !busy {
		n.making[name] = true
		n.work.Add(1)
	}
	n.mu.Unlock()
	if busy {
		return
	}
	go func() {
		defer n.work.Done()
		d, err := n.joinPair(from, name)
		n.mu.Lock()
		delete(n.making, name)
		n.mu.Unlock()
		if err != nil {
			n.log.Warn().Err(err).Str("pair", name).Str("peer", from).Msg("this spare node cannot take the pair")
			r := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: termsafe.Foreign(n.cfg.Node + ": " + err.Error())}
			n.Send(from, name, r.Kind(), r)
			return
		}
		d.Peers.Meet(from)
		d.Message(from, kind, body)
	}()
}

// joinPair makes the driver of a pair that does not list this node, from its
// description by the node that asks.
func (n *Node) joinPair(from, name string) (*driver.Driver, error) {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Arbiter.Limit())
	defer cancel()
	spec, err := n.server.Described(ctx, from, name)
	if err != nil {
		return nil, err
	}
	if spec.Pair == "" {
		return nil, fmt.Errorf("the registry has no description of pair %s", name)
	}
	tap, err := n.freeTap()
	if err != nil {
		return nil, err
	}
	g := &takenPair{Spec: spec, Tap: tap}
	p, err := n.decodeTaken(g)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(n.applied.Load().MakeOwn(p, n.pairsHere()...), n.vacant(p)); err != nil {
		return nil, err
	}
	// On disk before anything is made of it: after a crash the devices and the
	// VM are found again.
	if err := statefile.Write(n.takenFile(name), takenKind, g); err != nil {
		return nil, err
	}
	if err := n.openTaken(p); err != nil {
		return nil, errors.Join(err, statefile.Remove(n.takenFile(name)))
	}
	n.log.Info().Str("pair", name).Str("described_by", spec.Node).Str("tap", tap).Msg("this spare node takes part in the pair")
	return n.Driver(name), nil
}

func (n *Node) pairsHere() (all []*config.Pair) {
	for _, d := range n.Drivers() {
		all = append(all, d.Config())
	}
	return all
}

// vacant refuses a pair whose disks would be copied over images that are here already. Nobody who knows this node has chosen their paths.
func (n *Node) vacant(p *config.Pair) error {
	l := guest.Disks(p, n.cfg.StateDir)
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
		return fmt.Errorf("%s is not empty on this node, and may be something else than the guest's disk: move or clear it, or list the pair in this node's configuration", d.Path)
	}
	return nil
}

func (n *Node) decodeTaken(g *takenPair) (*config.Pair, error) {
	p, err := config.DecodePair("description of pair "+g.Spec.Pair+" by node "+g.Spec.Node, g.Spec.Config, n.cfg.Spare.Bridge, g.Tap)
	if err != nil {
		return nil, err
	}
	if p.Name != g.Spec.Pair {
		return nil, fmt.Errorf("the description of pair %s is of pair %s", g.Spec.Pair, p.Name)
	}
	p.Fencing = n.cfg.Fencing
	return p, nil
}

func (n *Node) openTaken(p *config.Pair) error {
	for _, node := range p.Nodes {
		n.know(node)
	}
	if err := n.open1(p); err != nil {
		return err
	}
	d := n.Driver(p.Name)
	for _, node := range p.Nodes {
		d.Peers.Tell(node.Name)
	}
	return nil
}

// freeTap is a name for the tap of one more guest.
func (n *Node) freeTap() (string, error) {
	used := map[string]bool{}
	for _, d := range n.Drivers() {
		for _, card := range d.Config().Cards() {
			used[card.Tap] = true
		}
	}
	for i := range maxTaken {
		if tap := fmt.Sprintf("%s%02d", n.cfg.Spare.Tap, i); !used[tap] {
			return tap, nil
		}
	}
	return "", fmt.Errorf("this node has taken %d pairs already", maxTaken)
}

// resumeTaken makes the drivers of the pairs that this node took part in when
// it was ended. It runs before the links are started.
func (n *Node) resumeTaken() {
	entries, err := os.ReadDir(n.takenDir())
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			n.log.Error().Err(err).Msg("guests of other nodes cannot be taken up again")
		}
		return
	}
	for _, e := range entries {
		if !e.Type().IsRegular() || e.Name()[0] == '.' {
			continue
		}
		g := &takenPair{}
		err := statefile.Read(n.takenFile(e.Name()), takenKind, g)
		if err == nil && n.Driver(g.Spec.Pair) != nil {
			err = statefile.Remove(n.takenFile(e.Name())) // the configuration has it meanwhile
			if err == nil {
				continue
			}
		}
		if err == nil {
			var p *config.Pair
			if p, err = n.decodeTaken(g); err == nil {
				if why := n.cfg.MakeOwn(p); why != nil { // an earlier release took it, and the guest may run here
					n.log.Warn().Err(why).Str("pair", e.Name()).Msg("this spare node would not take the pair again")
				}
				err = n.openTaken(p)
			}
		}
		if err != nil {
			n.log.Error().Err(err).Str("pair", e.Name()).Msg("the pair is not resumed; the output of its VM here stays blocked")
		}
	}
}

// restWait is how long a node that a pair does not list goes on waiting as one
// of its standbys after it was let go.
const restWait = time.Minute

// retireTaken ends the drivers of pairs that do not list this node once they
// have nothing to do with it any more.
func (n *Node) retireTaken() {
	t := time.NewTicker(restWait / 4)
	defer t.Stop()
	idle := map[string]time.Time{}
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-t.C:
		}
		for _, d := range n.Drivers() {
			name := d.Name()
			if d.Config().NodeOf(n.cfg.Node).Name != "" {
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
				n.work.Go(func() { n.retire(d) }) // it may take long, and others wait
			}
		}
	}
}

// retire ends a driver for good. Until that is done, no new one is made for the pair.
func (n *Node) retire(d *driver.Driver) {
	n.changing.Lock()
	defer n.changing.Unlock()
	n.retireLocked(d)
}

// findTaken returns the entry of a pair that this node runs as a spare, and the node that has described
// it; nil for all other pairs.
func (n *Node) findTaken(name string) (p *config.Pair, from string) {
	var g takenPair
	if d := n.Driver(name); d != nil && d.Config().NodeOf(n.cfg.Node).Name == "" && statefile.Read(n.takenFile(name), takenKind, &g) == nil {
		return d.Config(), g.Spec.Node
	}
	return nil, ""
}

// keepTaken writes the entry with which a spare node runs a pair now.
func (n *Node) keepTaken(p *config.Pair, from string) error {
	text, err := config.EncodePair(p)
	if err != nil {
		return err
	}
	spec := registry.Spec{Pair: p.Name, Node: from, Config: text, Updated: time.Now()}
	return statefile.Write(n.takenFile(p.Name), takenKind, takenPair{Spec: spec, Tap: p.Network.Tap})
}

// retireLocked is retire for a caller that holds n.changing.
func (n *Node) retireLocked(d *driver.Driver) {
	n.mu.Lock()
	if n.closed || n.drivers[d.Name()] != d {
		n.mu.Unlock()
		return
	}
	n.making[d.Name()] = true
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.making, d.Name())
	}()
	n.takeOut(d.Name())
	n.mu.Unlock()
	d.Rest(false)
	err := errors.Join(d.Close(false), statefile.Remove(n.takenFile(d.Name())))
	if r := n.Registry(); r != nil {
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Arbiter.Limit())
		defer cancel()
		err = errors.Join(err, r.Forget(ctx, d.Name(), n.cfg.Node))
	}
	n.log.Info().AnErr("error", err).Str("pair", d.Name()).Msg("the pair no longer uses this spare node")
}
