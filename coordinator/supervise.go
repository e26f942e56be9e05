package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"colod/coordinator/driver/supervise"
	"colod/coordinator/peer/heartbeat"
	"colod/internal/util/coarse"
)

// This file registers the host's regular checks with package supervise, whose results appear in the
// status. It also feeds systemd's watchdog.
//
// The numbers in a call of Check are the check's interval, its time limit, and how many checks in a
// row must fail before the part counts as failed. An error that is marked with supervise.Certain
// counts at once. With a count of 0, only such an error counts.

// lookEvery is the interval of the checks whose result seldom changes. Tests shorten it.
var lookEvery = 10 * time.Second

// superviseNode starts the checks of what all VMs of this host share.
func (n *Node) superviseNode() {
	if n.hb != nil {
		n.sup.Check("heartbeats", time.Second, 5*time.Second, 3, func(context.Context) error { return n.hb.Check(4 * time.Second) })
	}
	if n.hb == nil {
		n.sup.Check("heartbeats", time.Second, 5*time.Second, 3, func(context.Context) error {
			return supervise.Certain(errors.New("there are none over UDP, so the loss of a host is noticed later: see the log for the cause, then restart colod"))
		})
	}
	n.superviseArbiter()
	n.sup.Check(supervise.PartListen, lookEvery, 5*time.Second, 2, n.checkListen)
	n.sup.Check(supervise.PartStateDir, lookEvery, 5*time.Second, 2, n.checkStateDir)
	n.sup.Check("run_dir", lookEvery, 5*time.Second, 2, func(context.Context) error { return checkWritable(n.cfg.RunDir, "start a VM or a secondary") })
	n.sup.Check(supervise.PartStorage, lookEvery, 5*time.Second, 0, n.checkStorage)
	n.sup.Check(supervise.PartCertificate, time.Second, 5*time.Second, 2, n.checkCertificate)
	n.work.Go(n.superviseNodes)
}

// superviseNodes keeps one check for each other host and for each path to it, while hosts are added
// and removed.
func (n *Node) superviseNodes() {
	type watched struct {
		paths int
		ends  []func()
	}
	all := map[string]*watched{}
	for {
		names := n.peers()
		for name, w := range all {
			if !slices.Contains(names, name) {
				for _, end := range w.ends {
					end()
				}
				delete(all, name)
			}
		}
		for _, name := range names {
			w := all[name]
			if w == nil {
				w = &watched{}
				w.ends = append(w.ends, n.sup.Check("node/"+name, time.Second, 5*time.Second, 3, func(context.Context) error {
					if n.Connected(name) {
						return nil
					}
					if o := n.otherNode(name); o != nil && o.link.Trouble() != "" {
						return errors.New("it does not answer: " + o.link.Trouble())
					}
					return errors.New("it does not answer")
				}))
				all[name] = w
			}
			if n.hb == nil {
				continue
			}
			// A host's paths are known only after keys have been exchanged with it.
			for paths := len(n.hb.Paths(name)); w.paths < paths; w.paths++ {
				path := w.paths
				w.ends = append(w.ends, n.sup.Check(fmt.Sprintf("node/%s/path/%d", name, path), time.Second, 5*time.Second, 3, func(context.Context) error {
					return pathTrouble(n.hb.Paths(name), path)
				}))
			}
		}
		select {
		case <-n.ctx.Done():
			return
		case <-coarse.After(time.Second):
		case <-n.forgot:
		}
	}
}

// pathTrouble returns why a path does not work, or nil if it works.
func pathTrouble(paths []heartbeat.PathStatus, path int) error {
	if path >= len(paths) || paths[path].Up {
		return nil
	}
	p := paths[path]
	switch {
	case p.Err != "":
		return fmt.Errorf("from %s to %s: %s", p.Local, p.Addr, p.Err)
	case p.LastHeard < 0:
		return fmt.Errorf("from %s to %s: nothing ever arrived; does a firewall block UDP?", p.Local, p.Addr)
	}
	return fmt.Errorf("from %s to %s: nothing arrived for %s", p.Local, p.Addr, p.LastHeard.Round(100*time.Millisecond))
}

// feedSystemd feeds systemd's watchdog as long as every VM's driver loop and data path answer. The
// returned function stops the feeding.
func (n *Node) feedSystemd() func() {
	every := watchdogInterval()
	if every == 0 {
		return func() {}
	}
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		t := time.NewTicker(every)
		defer t.Stop()
		for {
			select {
			case <-done:
				return
			case <-t.C:
			}
			if dead := n.sup.Vital(every); len(dead) > 0 {
				n.log.Error().Strs("parts", dead).Msg("systemd's watchdog is not fed: parts of colod do not answer")
				continue
			}
			n.opt.Notify("WATCHDOG=1")
		}
	}()
	return func() { close(done); <-ended }
}
