package coordinator

import (
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/health/tally"
	"colod/coordinator/peer/heartbeat"
	"colod/coordinator/witness/rollcall"
	"colod/internal/fallback"
)

// This file connects the daemon to package heartbeat, which exchanges UDP heartbeats with each
// other host over every network path. It gives the heartbeats their keys, reacts when a host or a
// path falls silent, and steers connections to the paths that work.
//
// The ctl connection is the TLS connection that carries the messages between two hosts. A roll call
// asks the witness whether a host whose heartbeats are late is still alive (node_rollcall.go).

// minBeat is the shortest interval that package heartbeat serves.
const minBeat = 5 * time.Millisecond

// openHeartbeats starts the heartbeats over all paths. If that fails, the hosts still watch each
// other through their ctl connections, which is reported as a fallback.
func (n *Node) openHeartbeats() {
	interval := max(n.cfg.Heartbeat.Interval.D(), minBeat)
	opt := heartbeat.Options{
		Listen: n.listenAddrs(), Command: n.opt.Heartbeats, Interval: interval, Timeout: max(n.cfg.Heartbeat.Timeout.D(), 3*interval), Events: n.onHeartbeat, Late: n.noteLateness,
	}
	hb, err := heartbeat.New(opt)
	if err != nil && len(opt.Command) > 0 {
		cause := "a thread replaces their process, which cannot be started: " + err.Error()
		opt.Command = nil
		if hb, err = heartbeat.New(opt); err == nil {
			fallback.HeartbeatPriority.Report(n.ctx, cause)
		}
	}
	if err != nil {
		fallback.NoHeartbeats.Report(n.ctx, err.Error())
		return
	}
	// Scheduling returns the heartbeats' scheduling policy. If their memory is not locked, the
	// reason follows after "; ".
	how, unlocked, _ := strings.Cut(hb.Scheduling(), "; ")
	if unlocked != "" {
		fallback.HeartbeatMemory.Report(n.ctx, unlocked)
	}
	if len(opt.Command) > 0 && !strings.HasPrefix(how, "SCHED_RR") {
		fallback.HeartbeatPriority.Report(n.ctx, "real-time priority is refused, so they run with "+how)
	}
	n.log.Debug().Strs("local", hb.Local()).Str("scheduling", hb.Scheduling()).Msg("heartbeats")
	n.hb = hb
}

// listenAddrs returns the addresses on which this host listens for other hosts. A wildcard address
// covers all paths with the same port.
func (n *Node) listenAddrs() []string {
	addrs := []string{n.cfg.Listen}
	host, port, err := net.SplitHostPort(n.cfg.Listen)
	wild := err == nil && (host == "" || net.ParseIP(host).IsUnspecified())
	for _, p := range n.roster.Self().Paths {
		if _, pp, err := net.SplitHostPort(p); err == nil && !(wild && pp == port) && !slices.Contains(addrs, p) {
			addrs = append(addrs, p)
		}
	}
	return addrs
}

// expectHeartbeatKeys derives keys for the heartbeats from a new ctl connection, and accepts
// heartbeats with these keys from now on.
func (n *Node) expectHeartbeatKeys(name string, cs *tls.ConnectionState) error {
	if n.hb == nil {
		return nil
	}
	keys, err := heartbeat.DeriveKeys(cs.ExportKeyingMaterial, n.cfg.Node, name)
	if err != nil {
		return err
	}
	if o := n.otherNode(name); o != nil {
		if err := n.hb.AddPeer(name, o.node.Addresses()); err != nil {
			n.log.Warn().Err(err).Str("peer", name).Msg("no heartbeats with this host")
			return nil
		}
	}
	if err := n.hb.Expect(name, keys); err != nil {
		n.log.Warn().Err(err).Str("peer", name).Msg("no new keys for the heartbeats")
	}
	return nil
}

// useHeartbeatKeys sends heartbeats with the keys of a new ctl connection. It is called after the
// greeting, when the other host already expects these keys.
func (n *Node) useHeartbeatKeys(name string, cs *tls.ConnectionState) {
	if n.hb == nil {
		return
	}
	keys, err := heartbeat.DeriveKeys(cs.ExportKeyingMaterial, n.cfg.Node, name)
	if err == nil {
		err = n.hb.Use(name, keys)
	}
	if err != nil {
		n.log.Warn().Err(err).Str("peer", name).Msg("heartbeats continue with the old keys")
	}
}

// isBeating reports whether the host's heartbeats arrive.
func (n *Node) isBeating(name string) bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.beating[name]
}

// onHeartbeat handles an event of package heartbeat.
func (n *Node) onHeartbeat(e heartbeat.Event) {
	switch e := e.(type) {
	case heartbeat.PeerUp:
		n.setBeating(e.Peer, true)
	case heartbeat.PeerDown:
		n.setBeating(e.Peer, false)
		// An open roll call decides when the host counts as lost. Without one, it is lost at once.
		if c := n.findCall(e.Peer); c != nil {
			c.takeTimeout(e.Reason)
		} else if o := n.otherNode(e.Peer); o != nil {
			o.link.Lost(e.Reason)
		}
	case heartbeat.Restarted:
		n.sup.Restarted()
		n.log.Error().Msg("the heartbeat process ended and was restarted; connections between the hosts are made again for its keys")
		for _, name := range n.peers() {
			n.setBeating(name, false)
			if c := n.findCall(name); c != nil {
				c.end()
			}
			if o := n.otherNode(name); o != nil {
				o.link.Cut("new keys are needed for the heartbeats")
			}
		}
	case heartbeat.PathUp:
		n.log.Info().Str("peer", e.Peer).Int("path", e.Path).Msg("heartbeats arrive over this path")
	case heartbeat.PathDown:
		ev := n.log.Warn().Str("peer", e.Peer).Int("path", e.Path)
		if e.Alone {
			ev.Msg("no heartbeats over the last path: " + e.Reason)
		} else {
			ev.Msg("no heartbeats over this path; others work: " + e.Reason)
		}
		// e.Alone says that no other path works. During a roll call the host is not lost yet, and
		// another path may come back.
		if !e.Alone || n.findCall(e.Peer) != nil {
			go n.leavePath(e.Peer, e.Path)
		}
	}
}

func (n *Node) setBeating(name string, on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.beating[name] = on
}

// leavePath ends the connections over a path that stays dead while another path works, so that they
// are made again over the working path. The ctl connection ends at once. The VMs' sessions wait as
// long as in a roll call, because a VM whose session ends must be copied again.
func (n *Node) leavePath(name string, path int) {
	o, began := n.otherNode(name), time.Now()
	over := func(local, remote net.Addr) bool { return n.usesPath(o.node, local, remote, path) }
	for ; o != nil && n.Connected(name); time.Sleep(max(n.cfg.Heartbeat.Interval.D(), minBeat)) {
		all := n.hb.Paths(name)
		if path >= len(all) || all[path].Up {
			return
		}
		// Wait while the host is in doubt, or while there is no working path to change to.
		if n.findCall(name) != nil || !slices.ContainsFunc(all, func(p heartbeat.PathStatus) bool { return p.Up }) {
			continue
		}
		if local, remote := o.link.Addrs(); local != nil && over(local, remote) {
			o.link.Cut("its path is dead")
		}
		if time.Since(began) >= rollcall.Hold || !n.Peer(name).HasRollCall() {
			for _, d := range n.Drivers() {
				d.Sessions.Leave(name, over)
			}
			return
		}
	}
}

// usesPath reports whether a connection with host p goes over the given path. The host that dialled
// recognises the path by the remote address, and the host that accepted by the local address.
func (n *Node) usesPath(p config.PairNode, local, remote net.Addr, path int) bool {
	end := func(addrs []string, a net.Addr) bool {
		want, err := net.ResolveTCPAddr("tcp", addrs[min(path, len(addrs)-1)])
		have, ok := a.(*net.TCPAddr)
		return err == nil && ok && want.Port == have.Port && want.IP.Equal(have.IP)
	}
	return end(p.Addresses(), remote) || end(n.roster.Self().Addresses(), local)
}

// sortAddresses returns a host's addresses. Those over whose path heartbeats arrive come first.
func (n *Node) sortAddresses(p config.PairNode) []string {
	addrs := p.Addresses()
	if n.hb == nil || len(addrs) < 2 {
		return addrs
	}
	dead := map[string]bool{}
	for _, st := range n.hb.Paths(p.Name) {
		if addr := addrs[min(st.Path, len(addrs)-1)]; !st.Up {
			dead[addr] = true
		}
	}
	slices.SortStableFunc(addrs, func(a, b string) int {
		switch {
		case dead[a] == dead[b]:
			return 0
		case dead[b]:
			return -1
		}
		return 1
	})
	return addrs
}

// paths returns the state of each path to a host, or nil if this host runs no heartbeats.
func (n *Node) paths(name string) []api.PeerPath {
	if n.hb == nil {
		return nil
	}
	var all []api.PeerPath
	for _, p := range n.hb.Paths(name) {
		st := api.PeerPath{
			Path: p.Path, Local: p.Local, Addr: p.Addr, Up: p.Up, RTTP50US: tally.US(p.RTTP50), RTTP99US: tally.US(p.RTTP99),
			Sent: p.Sent, Lost: p.Lost, HeardMS: -1, Error: p.Err, Trouble: p.Trouble,
		}
		if p.LastHeard >= 0 {
			st.HeardMS = tally.MS(p.LastHeard)
		}
		all = append(all, st)
	}
	return all
}
