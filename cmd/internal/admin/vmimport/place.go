package vmimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/site"
)

// choosePlace chooses the hosts, bridge and taps of a new VM.
func (o *Options) choosePlace(ctx context.Context, m *Machine) (Place, error) {
	at := Place{}
	if len(m.Cards) > config.MaxCards {
		return at, fmt.Errorf("import: the VM has %d network cards, and colod supports %d: remove some", len(m.Cards), config.MaxCards)
	}
	cfg, err := site.LoadConfig(o.Config)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return at, fmt.Errorf("import: %w", err)
	}
	var taps []string
	if cfg != nil {
		for _, p := range cfg.Pairs {
			if p.Name == m.Name {
				return at, fmt.Errorf("import: %s already has a VM %s; choose another name (--name)", o.Config, m.Name)
			}
			for _, card := range p.Cards() {
				taps = append(taps, card.Tap)
			}
			at.Bridge = cmp.Or(at.Bridge, p.Network.Bridge)
			if at.Hosts == nil {
				at.Hosts = p.Nodes
			}
		}
		at.Bridge, at.QEMU, at.Env = cmp.Or(at.Bridge, cfg.Spare.Bridge), cfg.Spare.QEMU, cfg.Spare.Env
	}
	if o.DefaultHosts != nil {
		at.Hosts = o.DefaultHosts
	}
	if len(o.Hosts) > 0 {
		at.Hosts = nil
	} else if at.Hosts == nil && cfg != nil {
		at.Hosts = o.findConnectedHosts(ctx, cfg.Node)
	}
	for _, n := range o.Hosts {
		name, address, ok := strings.Cut(n, "=")
		if !ok || name == "" || address == "" {
			return at, fmt.Errorf("import: --node %s: write a host and its address, such as a=198.51.100.1", n)
		}
		if _, _, err := net.SplitHostPort(address); err != nil {
			address = net.JoinHostPort(strings.Trim(address, "[]"), "7420")
		}
		at.Hosts = append(at.Hosts, config.PairNode{Name: name, Address: address})
	}
	if len(at.Hosts) < 2 {
		return at, fmt.Errorf("import: which two hosts run the VM? %s has no VM to take them from, and colod is not connected to exactly one other host: name them, such as --node a=198.51.100.1 --node b=198.51.100.2", o.Config)
	}
	if err := o.assignBridges(m, &at); err != nil {
		return at, err
	}
	if o.Tap != "" {
		at.Taps = strings.Split(o.Tap, ",")
	}
	if len(at.Taps) > len(m.Cards) {
		return at, fmt.Errorf("import: --tap %s: the VM has %d network cards", o.Tap, len(m.Cards))
	}
	for i := 0; len(at.Taps) < len(m.Cards); i++ {
		if tap := fmt.Sprintf("vm%d", i); !slices.Contains(taps, tap) && !slices.Contains(at.Taps, tap) {
			at.Taps = append(at.Taps, tap)
		}
	}
	return at, nil
}

// findConnectedHosts returns the host self and the one that is connected with it. It returns nil if
// the daemon is not that of self, or if there is no such host, or more than one.
func (o *Options) findConnectedHosts(ctx context.Context, self string) []config.PairNode {
	cl, err := o.Daemon.FetchCluster(ctx)
	if err != nil || cl.Node != self {
		return nil
	}
	var here, others []config.PairNode
	for i := range cl.Nodes {
		if n := &cl.Nodes[i]; n.Name == self {
			here = append(here, NewPairNode(n))
		} else if n.Up {
			others = append(others, NewPairNode(n))
		}
	}
	if len(here) != 1 || len(others) != 1 {
		return nil
	}
	return append(here, others...)
}

// NewPairNode returns a host of the cluster as an item of a VM's list nodes.
func NewPairNode(n *api.ClusterNode) config.PairNode {
	return config.PairNode{Name: n.Name, Address: n.Address, Paths: n.Node.Paths}
}

// assignBridges puts the VM's network cards on the bridges of --bridge. A single name for
// several cards applies to the cards for which the source names no bridge.
func (o *Options) assignBridges(m *Machine, at *Place) error {
	names := strings.Split(o.Bridge, ",")
	switch {
	case o.Bridge == "":
	case len(names) == len(m.Cards):
		for i, name := range names {
			m.Cards[i].Bridge = name
		}
	case len(names) == 1:
		at.Bridge = o.Bridge
	default:
		return fmt.Errorf("import: --bridge %s: the VM has %d network cards; name one bridge for each, or one for all of which the domain names none", o.Bridge, len(m.Cards))
	}
	for i := range m.Cards {
		if m.Cards[i].Bridge == "" && at.Bridge == "" {
			return errors.New("import: which bridge does the VM join? Name it, such as --bridge br0")
		}
	}
	return nil
}
