package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"colod/coordinator/driver/supervise"
	"colod/coordinator/host/systemd"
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

// superviseHost starts the checks of what all VMs of this host share.
func (d *Daemon) superviseHost() {
	if d.peers.HasHeartbeats() {
		d.sup.Check("heartbeats", time.Second, 5*time.Second, 3, func(context.Context) error { return d.peers.CheckHeartbeats(4 * time.Second) })
	} else {
		d.sup.Check("heartbeats", time.Second, 5*time.Second, 3, func(context.Context) error {
			return supervise.Certain(errors.New("there are none over UDP, so the loss of a host is noticed later: see the log for the cause, then restart colod"))
		})
	}
	d.superviseWitness()
	d.sup.Check(supervise.PartListen, lookEvery, 5*time.Second, 2, d.checkListen)
	d.sup.Check(supervise.PartStateDir, lookEvery, 5*time.Second, 2, d.checkStateDir)
	d.sup.Check("run_dir", lookEvery, 5*time.Second, 2, func(context.Context) error { return checkWritable(d.cfg.RunDir, "start a VM or a secondary") })
	d.sup.Check(supervise.PartStorage, lookEvery, 5*time.Second, 0, d.checkStorage)
	d.sup.Check(supervise.PartCertificate, time.Second, 5*time.Second, 2, d.checkCertificate)
	d.work.Go(d.supervisePeers)
}

// checkListen returns an error if other hosts cannot connect to this host.
func (d *Daemon) checkListen(context.Context) error {
	if err := d.peers.CheckListen(); err != nil {
		return supervise.Certain(err)
	}
	return nil
}

// supervisePeers keeps one check for each other host and for each path to it, while hosts are added
// and removed.
func (d *Daemon) supervisePeers() {
	type watched struct {
		paths int
		ends  []func()
	}
	all := map[string]*watched{}
	for {
		names := d.peers.Names()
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
				w.ends = append(w.ends, d.sup.Check("node/"+name, time.Second, 5*time.Second, 3, func(context.Context) error {
					if d.peers.Connected(name) {
						return nil
					}
					if link, _ := d.peers.DescribeLink(name); link.Trouble != "" {
						return errors.New("it does not answer: " + link.Trouble)
					}
					return errors.New("it does not answer")
				}))
				all[name] = w
			}
			// A host's paths are known only after keys have been exchanged with it.
			for paths := len(d.peers.Paths(name)); w.paths < paths; w.paths++ {
				path := w.paths
				w.ends = append(w.ends, d.sup.Check(fmt.Sprintf("node/%s/path/%d", name, path), time.Second, 5*time.Second, 3, func(context.Context) error {
					return pathTrouble(d.peers.Paths(name), path)
				}))
			}
		}
		select {
		case <-d.ctx.Done():
			return
		case <-coarse.After(time.Second):
		case <-d.forgot:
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
func (d *Daemon) feedSystemd() func() {
	every := systemd.WatchdogInterval()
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
			if dead := d.sup.Vital(every); len(dead) > 0 {
				d.log.Error().Strs("parts", dead).Msg("systemd's watchdog is not fed: parts of colod do not answer")
				continue
			}
			d.opt.Notify("WATCHDOG=1")
		}
	}()
	return func() { close(done); <-ended }
}
