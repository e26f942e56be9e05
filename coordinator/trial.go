package coordinator

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/trial"
	"colod/internal/sys/netconn"
)

// This file connects the daemon to package trial. A trial runs a small temporary VM on two hosts,
// to show that they can protect a VM.

// newTrial gives package trial what it needs of this host.
func (n *Node) newTrial() *trial.Node {
	return trial.New(trial.Options{
		Config: n.cfg, Version: n.opt.Version, Log: n.log, Identity: n.id, Arbiter: n.arb,
		Pairs: func() []config.Pair { return n.roster.Applied().Pairs },
		// Hosts that share no VM find each other in the registry, some time after their start.
		Self: n.roster.Self, Partner: n.trialPartner, Wait: 2*registryEvery + 5*time.Second,
		GivesScreen: func(host string) bool { return n.Peer(host).GivesTrialScreen() },
		Dial:        func(ctx context.Context, to string) (net.Conn, error) { return n.Dial(ctx, to, peer.ClassTrial, false) },
		Accept: func(ctx context.Context, raw net.Conn) (*tls.Conn, string, error) {
			conn, name, err := n.acceptTLS(ctx, netconn.Gather(raw))
			if err != nil {
				n.noteRefusal(peer.ClassTrial, raw, err)
			}
			return conn, name, err
		},
		Open: n.roster.Add, Discard: n.roster.Discard, Here: n.trialHere,
		Meet: func(pair, node string) {
			if d := n.Driver(pair); d != nil {
				d.Peers.Tell(node)
			}
		},
		Lose: func(name, node string) {
			if d := n.Driver(name); d != nil {
				d.Peers.Down(node, "the trial has silenced it")
			}
		},
		Ask: func(ctx context.Context, name string, op pair.Op) error {
			if d := n.Driver(name); d != nil {
				return d.Ask(ctx, pair.Ask{Op: op})
			}
			return fmt.Errorf("host %s no longer has the trial's VM", n.cfg.Node)
		},
		Processors: func(with string) int {
			if e := n.Peer(with); e != nil {
				return min(e.CPUs, runtime.NumCPU())
			}
			return 0
		},
		VM: func(name string) (*platform.Running, bool) {
			if d := n.Driver(name); d != nil {
				return d.VM(), d.Role() == pair.Speaker
			}
			return nil, false
		},
	})
}

// Trial returns this host's part in a trial.
func (n *Node) Trial() *trial.Node { return n.trial }

// trialPartner returns the other host of a trial: the named host, or else the only host that is
// connected.
func (n *Node) trialPartner(name string) (config.PairNode, error) {
	if name == "" {
		var up []string
		for _, p := range n.peers() {
			if n.Connected(p) {
				up = append(up, p)
			}
		}
		switch len(up) {
		case 0:
			return config.PairNode{}, fmt.Errorf("host %s %w", n.cfg.Node, trial.ErrAlone)
		case 1:
			name = up[0]
		default:
			return config.PairNode{}, fmt.Errorf("host %s is connected to several hosts (%s): choose one with --with", n.cfg.Node, strings.Join(up, ", "))
		}
	}
	o := n.otherNode(name)
	if o == nil || !n.Connected(name) {
		return config.PairNode{}, fmt.Errorf("host %s is not connected to host %q; colod host list shows which hosts are known", n.cfg.Node, name)
	}
	n.mu.RLock()
	defer n.mu.RUnlock()
	if o.entry == nil { // the host's facts arrive shortly after it connects
		return config.PairNode{}, fmt.Errorf("host %s %w", n.cfg.Node, trial.ErrAlone)
	}
	if why := o.entry.ExplainTooOld(); why != "" {
		return config.PairNode{}, errors.New(why)
	}
	return o.node, nil
}

// trialHere returns the state of this host and of its copy of the trial's VM. with is the other
// host of the trial.
func (n *Node) trialHere(pair, with string) *api.TrialNode {
	e := n.entry()
	t := &api.TrialNode{Node: n.cfg.Node, Colod: n.opt.Version, QEMU: e.QEMU, CPU: e.CPU, CPUs: e.CPUs, MemFree: e.MemFree, Paths: n.paths(with)}
	for _, p := range n.sup.Status() {
		if strings.HasPrefix(p.Part, supervise.PairPart(pair, "")) && p.State == "failed" {
			t.Faults = append(t.Faults, p)
		}
	}
	if d := n.Driver(pair); d != nil {
		t.Pair, _ = n.statusOf(d)
	}
	return t
}
