package peer

import (
	"crypto/tls"
	"net"
	"slices"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/peer/heartbeat"
	"colod/coordinator/witness/rollcall"
	"colod/internal/fallback"
)

// This file connects the Set to package heartbeat, which exchanges UDP heartbeats with each
// other host over every network path. It gives the heartbeats their keys, reacts when a host or a
// path falls silent, and steers connections to the paths that work.
//
// The ctl connection is the TLS connection that carries the messages between two hosts. A roll call
// asks the witness whether a host whose heartbeats are late is still alive (rollcall.go).

// minBeat is the shortest interval that package heartbeat serves.
const minBeat = 5 * time.Millisecond

// OpenHeartbeats starts the heartbeats over all paths. If that fails, the hosts still watch each
// other through their ctl connections, which is reported as a fallback.
func (s *Set) OpenHeartbeats() {
	interval := max(s.cfg.Heartbeat.Interval.D(), minBeat)
	opt := heartbeat.Options{
		Listen: s.listenAddrs(), Command: s.opt.Heartbeats, Interval: interval, Timeout: max(s.cfg.Heartbeat.Timeout.D(), 3*interval), Events: s.onHeartbeat, Late: s.noteLateness,
	}
	hb, err := heartbeat.New(opt)
	if err != nil && len(opt.Command) > 0 {
		cause := "a thread replaces their process, which cannot be started: " + err.Error()
		opt.Command = nil
		if hb, err = heartbeat.New(opt); err == nil {
			fallback.HeartbeatPriority.Report(s.ctx, cause)
		}
	}
	if err != nil {
		fallback.NoHeartbeats.Report(s.ctx, err.Error())
		return
	}
	scheduling := hb.Scheduling()
	how, unlocked := scheduling.Split()
	if unlocked != "" {
		fallback.HeartbeatMemory.Report(s.ctx, unlocked)
	}
	if len(opt.Command) > 0 && !scheduling.IsRealtime() {
		fallback.HeartbeatPriority.Report(s.ctx, "real-time priority is refused, so they run with "+how)
	}
	s.log.Debug().Strs("local", hb.Local()).Str("scheduling", string(scheduling)).Msg("heartbeats")
	s.hb = hb
}

// listenAddrs returns the addresses on which this host listens for other hosts. A wildcard address
// covers all paths with the same port.
func (s *Set) listenAddrs() []string {
	addrs := []string{s.cfg.Listen}
	host, port, err := net.SplitHostPort(s.cfg.Listen)
	wild := err == nil && (host == "" || net.ParseIP(host).IsUnspecified())
	for _, p := range s.own.Self().Paths {
		if _, pp, err := net.SplitHostPort(p); err == nil && !(wild && pp == port) && !slices.Contains(addrs, p) {
			addrs = append(addrs, p)
		}
	}
	return addrs
}

// expectHeartbeatKeys derives keys for the heartbeats from a new ctl connection, and accepts
// heartbeats with these keys from now on.
func (s *Set) expectHeartbeatKeys(name string, cs *tls.ConnectionState) error {
	if s.hb == nil {
		return nil
	}
	keys, err := heartbeat.DeriveKeys(cs.ExportKeyingMaterial, s.cfg.Node, name)
	if err != nil {
		return err
	}
	if o := s.find(name); o != nil {
		if err := s.hb.AddPeer(name, o.listed.Addresses()); err != nil {
			s.log.Warn().Err(err).Str("peer", name).Msg("no heartbeats with this host")
			return nil
		}
	}
	if err := s.hb.Expect(name, keys); err != nil {
		s.log.Warn().Err(err).Str("peer", name).Msg("no new keys for the heartbeats")
	}
	return nil
}

// useHeartbeatKeys sends heartbeats with the keys of a new ctl connection. It is called after the
// greeting, when the other host already expects these keys.
func (s *Set) useHeartbeatKeys(name string, cs *tls.ConnectionState) {
	if s.hb == nil {
		return
	}
	keys, err := heartbeat.DeriveKeys(cs.ExportKeyingMaterial, s.cfg.Node, name)
	if err == nil {
		err = s.hb.Use(name, keys)
	}
	if err != nil {
		s.log.Warn().Err(err).Str("peer", name).Msg("heartbeats continue with the old keys")
	}
}

// isBeating reports whether the host's heartbeats arrive.
func (s *Set) isBeating(name string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.beating[name]
}

// onHeartbeat handles an event of package heartbeat.
func (s *Set) onHeartbeat(e heartbeat.Event) {
	switch e := e.(type) {
	case heartbeat.PeerUp:
		s.setBeating(e.Peer, true)
	case heartbeat.PeerDown:
		s.setBeating(e.Peer, false)
		// An open roll call decides when the host counts as lost. Without one, it is lost at once.
		if c := s.findCall(e.Peer); c != nil {
			c.takeTimeout(e.Reason)
		} else if o := s.find(e.Peer); o != nil {
			o.link.Lost(e.Reason)
		}
	case heartbeat.Restarted:
		s.handler.HandleHeartbeatRestart()
		s.log.Error().Msg("the heartbeat process ended and was restarted; connections between the hosts are made again for its keys")
		for _, name := range s.Names() {
			s.setBeating(name, false)
			if c := s.findCall(name); c != nil {
				c.end()
			}
			if o := s.find(name); o != nil {
				o.link.Cut("new keys are needed for the heartbeats")
			}
		}
	case heartbeat.PathUp:
		s.log.Info().Str("peer", e.Peer).Int("path", e.Path).Msg("heartbeats arrive over this path")
	case heartbeat.PathDown:
		ev := s.log.Warn().Str("peer", e.Peer).Int("path", e.Path)
		if e.Alone {
			ev.Msg("no heartbeats over the last path: " + e.Reason)
		} else {
			ev.Msg("no heartbeats over this path; others work: " + e.Reason)
		}
		// e.Alone says that no other path works. During a roll call the host is not lost yet, and
		// another path may come back.
		if !e.Alone || s.findCall(e.Peer) != nil {
			go s.leavePath(e.Peer, e.Path)
		}
	}
}

func (s *Set) setBeating(name string, on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.beating[name] = on
}

// leavePath ends the connections over a path that stays dead while another path works, so that they
// are made again over the working path. The ctl connection ends at once. The VMs' sessions wait as
// long as in a roll call, because a VM whose session ends must be copied again.
func (s *Set) leavePath(name string, path int) {
	o, began := s.find(name), time.Now()
	over := func(local, remote net.Addr) bool { return s.usesPath(o.listed, local, remote, path) }
	for ; o != nil && s.Connected(name); time.Sleep(max(s.cfg.Heartbeat.Interval.D(), minBeat)) {
		all := s.hb.Paths(name)
		if path >= len(all) || all[path].Up {
			return
		}
		// Wait while the host is in doubt, or while there is no working path to change to.
		if s.findCall(name) != nil || !slices.ContainsFunc(all, func(p heartbeat.PathStatus) bool { return p.Up }) {
			continue
		}
		if local, remote := o.link.Addrs(); local != nil && over(local, remote) {
			o.link.Cut("its path is dead")
		}
		if time.Since(began) >= rollcall.Hold || !s.Peer(name).HasRollCall() {
			s.handler.HandleDeadPath(name, over)
			return
		}
	}
}

// usesPath reports whether a connection with host p goes over the given path. The host that dialled
// recognises the path by the remote address, and the host that accepted by the local address.
func (s *Set) usesPath(p config.PairNode, local, remote net.Addr, path int) bool {
	end := func(addrs []string, a net.Addr) bool {
		want, err := net.ResolveTCPAddr("tcp", addrs[min(path, len(addrs)-1)])
		have, ok := a.(*net.TCPAddr)
		return err == nil && ok && want.Port == have.Port && want.IP.Equal(have.IP)
	}
	return end(p.Addresses(), remote) || end(s.own.Self().Addresses(), local)
}

// sortAddresses returns a host's addresses. Those over whose path heartbeats arrive come first.
func (s *Set) sortAddresses(p config.PairNode) []string {
	addrs := p.Addresses()
	if s.hb == nil || len(addrs) < 2 {
		return addrs
	}
	dead := map[string]bool{}
	for _, st := range s.hb.Paths(p.Name) {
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

// FindLastHeartbeat returns when a lost host answered last, or the zero time. It may wait for the
// heartbeat process.
func (s *Set) FindLastHeartbeat(host string) (last time.Time) {
	if s.hb == nil {
		return last
	}
	paths := s.hb.Paths(host)
	now := time.Now()
	for _, p := range paths {
		// Heartbeats still arrive, so only the host's connection is lost.
		if p.LastHeard >= 0 && p.LastHeard < s.cfg.Heartbeat.Timeout.D()/2 {
			return time.Time{}
		}
		if at := now.Add(-p.LastHeard); p.LastHeard >= 0 && at.After(last) {
			last = at
		}
	}
	return last
}

// Paths returns the state of each path to a host, or nil if this host runs no heartbeats. A host's
// paths are known only after keys have been exchanged with it.
func (s *Set) Paths(name string) []heartbeat.PathStatus {
	if s.hb == nil {
		return nil
	}
	return s.hb.Paths(name)
}

// HasHeartbeats reports whether OpenHeartbeats has succeeded.
func (s *Set) HasHeartbeats() bool { return s.hb != nil }

// CheckHeartbeats returns an error if the heartbeats' process or thread does not answer within
// limit. It may be called only if HasHeartbeats is true.
func (s *Set) CheckHeartbeats(limit time.Duration) error { return s.hb.Check(limit) }
