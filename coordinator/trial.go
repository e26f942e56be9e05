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
func (d *Daemon) newTrial() *trial.Trials {
	return trial.New(trial.Options{
		Config: d.cfg, Version: d.opt.Version, Log: d.log, Identity: d.id, Witness: d.arb,
		VMs: func() []config.Pair { return d.roster.Applied().Pairs },
		// Hosts that share no VM find each other in the registry, some time after their start.
		Self: d.roster.Self, Partner: d.trialPartner, Wait: 2*registryEvery + 5*time.Second,
		GivesScreen: func(host string) bool { return d.peers.Peer(host).GivesTrialScreen() },
		Dial: func(ctx context.Context, to string) (net.Conn, error) {
			return d.peers.Dial(ctx, to, peer.ClassTrial, false)
		},
		Accept: func(ctx context.Context, raw net.Conn) (*tls.Conn, string, error) {
			conn, name, err := d.peers.AcceptTLS(ctx, netconn.Gather(raw))
			if err != nil {
				d.peers.NoteRefusal(peer.ClassTrial, raw, err)
			}
			return conn, name, err
		},
		Open: d.roster.Add, Discard: d.roster.Discard, Here: d.trialHere,
		Meet: func(vm, host string) {
			if drv := d.roster.Driver(vm); drv != nil {
				drv.Peers.Tell(host)
			}
		},
		Lose: func(name, host string) {
			if drv := d.roster.Driver(name); drv != nil {
				drv.Peers.Down(host, "the trial has silenced it")
			}
		},
		Ask: func(ctx context.Context, name string, op pair.Op) error {
			if drv := d.roster.Driver(name); drv != nil {
				return drv.Ask(ctx, pair.Ask{Op: op})
			}
			return fmt.Errorf("host %s no longer has the trial's VM", d.cfg.Node)
		},
		Processors: func(with string) int {
			if e := d.peers.Peer(with); e != nil {
				return min(e.CPUs, runtime.NumCPU())
			}
			return 0
		},
		QEMU: func(name string) (*platform.Running, bool) {
			if drv := d.roster.Driver(name); drv != nil {
				return drv.QEMU(), drv.Role() == pair.Primary
			}
			return nil, false
		},
	})
}

// trialPartner returns the other host of a trial: the named host, or else the only host that is
// connected.
func (d *Daemon) trialPartner(name string) (config.PairNode, error) {
	if name == "" {
		var up []string
		for _, p := range d.peers.Names() {
			if d.peers.Connected(p) {
				up = append(up, p)
			}
		}
		switch len(up) {
		case 0:
			return config.PairNode{}, fmt.Errorf("host %s %w", d.cfg.Node, trial.ErrAlone)
		case 1:
			name = up[0]
		default:
			return config.PairNode{}, fmt.Errorf("host %s is connected to several hosts (%s): choose one with --with", d.cfg.Node, strings.Join(up, ", "))
		}
	}
	listed, isKnown := d.peers.Lookup(name)
	if !isKnown || !d.peers.Connected(name) {
		return config.PairNode{}, fmt.Errorf("host %s is not connected to host %q; colod host list shows which hosts are known", d.cfg.Node, name)
	}
	entry := d.peers.LastEntry(name)
	if entry == nil { // the host's facts arrive shortly after it connects
		return config.PairNode{}, fmt.Errorf("host %s %w", d.cfg.Node, trial.ErrAlone)
	}
	if why := entry.ExplainTooOld(); why != "" {
		return config.PairNode{}, errors.New(why)
	}
	return listed, nil
}

// trialHere returns the state of this host and of its copy of the trial's VM. with is the other
// host of the trial.
func (d *Daemon) trialHere(vm, with string) *api.TrialNode {
	e := d.entry()
	t := &api.TrialNode{Node: d.cfg.Node, Colod: d.opt.Version, QEMU: e.QEMU, CPU: e.CPU, CPUs: e.CPUs, MemFree: e.MemFree, Paths: d.describePaths(with)}
	for _, p := range d.sup.Status() {
		if strings.HasPrefix(p.Part, supervise.VMPart(vm, "")) && p.State == "failed" {
			t.Faults = append(t.Faults, p)
		}
	}
	if drv := d.roster.Driver(vm); drv != nil {
		t.Pair, _ = d.statusOf(drv)
	}
	return t
}
