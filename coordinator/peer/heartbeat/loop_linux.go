package heartbeat

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/pollset"
)

// This file is the loop of the heartbeat thread. It owns the UDP sockets, sends pings, answers the
// peers' pings, and passes what it observes to each peer's state (state.go).
//
// A peer is another host, and a path is one pair of a local and a remote address. A pong is the
// answer to a ping. Packets are signed with keys that change with each TLS connection between the
// hosts (packet.go). colod regularly "feeds" a separate heartbeat process, to show that colod still
// runs (process_linux.go).
//
// A change of keys has three steps. Each host first accepts the new keys beside the old ones
// (expect), and then tells the peer that it is ready. Once the peer has said the same, the host
// signs with the new keys (use). The first valid packet with the new keys ends the old ones
// (dropOlder).

const (
	// maxExpected is how many keys of one peer are accepted at a time.
	maxExpected = 4
	// maxPeers bounds the number of peers.
	maxPeers = 256
	// readBatch is how many datagrams are read of a socket before anything else
	// is done: a flood must not keep the service from sending.
	readBatch = 256
)

// loop holds the data that only the heartbeat thread uses.
type loop struct {
	t     *thread
	socks []socket
	peers map[string]*remote
	keys  map[uint64]*recvKey
	stats Stats

	fed    time.Duration // when colod last showed that it runs; see settings.Feed
	unfed  bool          // fed is too long ago, so the thread sends nothing
	retry  time.Duration // when to try again to open sockets
	buf    [packetLen + 1]byte
	out    [packetLen]byte
	events []Event
	set    *pollset.Set
}

// socket is one of this host's paths.
type socket struct {
	fd    int // -1: it cannot be opened, for the reason err
	local netip.AddrPort
	v6    bool
	err   error
}

// remote is one peer.
type remote struct {
	*state
	addrs  []netip.AddrPort
	to     []pathTo
	send   *signer // nil until Service.Use
	sendID uint64
	since  time.Duration // when these paths were made
	next   time.Duration // when to ping
	recv   []*recvKey    // oldest first
}

// pathTo is a path to a peer: from which socket, to which address.
type pathTo struct {
	sock int
	addr netip.AddrPort
	sa   unix.Sockaddr
	seq  uint64
	err  error
}

// recvKey is a key that a peer may send with, and the sequence numbers that were seen with it.
type recvKey struct {
	peer    *remote
	id      uint64
	signer  *signer
	windows [MaxPaths]window
}

// now is the time since the service's start; Go's monotonic clock is
// CLOCK_MONOTONIC.
func (l *loop) now() time.Duration { return time.Since(l.t.start) }

// run is the heartbeat thread. It reports on ready whether the sockets could be opened, and then
// runs the loop until the thread is closed.
func (t *thread) run(ready chan<- error) {
	if !t.own {
		// The thread is never unlocked, so it ends with this goroutine. No other goroutine inherits
		// its priority or its namespace.
		runtime.LockOSThread()
	}
	defer close(t.done)
	defer t.calls.End()
	l := &loop{t: t, peers: map[string]*remote{}, keys: map[uint64]*recvKey{}}
	t.loop = l
	defer l.close()
	if err := l.open(); err != nil {
		ready <- err
		return
	}
	t.is.Scheduling = raise()
	for _, so := range l.socks {
		t.is.Local = append(t.is.Local, so.local)
	}
	l.fed = l.now()
	ready <- nil
	l.turn()
}

func (l *loop) open() error {
	var err error
	if l.set, err = pollset.New(); err != nil {
		return err
	}
	for i, a := range l.t.Listen {
		so := socket{fd: -1, local: a, v6: a.Addr().Is6()}
		err := so.open()
		// If the host does not have the address now, the socket is opened later.
		if err != nil && i == 0 && !errors.Is(err, unix.EADDRNOTAVAIL) {
			return fmt.Errorf("listen on UDP %s: %w; does another colod run?", a, err)
		}
		l.socks = append(l.socks, so)
	}
	return nil
}

func (l *loop) close() {
	for _, so := range l.socks {
		if so.fd >= 0 {
			unix.Close(so.fd)
		}
	}
	if l.set != nil {
		l.set.Close()
	}
}

// open makes the socket; its error is kept for the status.
func (so *socket) open() (err error) {
	defer func() { so.err = err }()
	domain := unix.AF_INET
	if so.v6 {
		domain = unix.AF_INET6
	}
	fd, err := unix.Socket(domain, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	// Heartbeats go before bulk traffic, in this host's queues and in networks that honor the mark:
	// TC_PRIO_CONTROL (linux/pkt_sched.h), class selector 6 (RFC 2474). A failure is harmless.
	const cs6 = 48 << 2
	// First, because it also sets the priority (__ip_sock_set_tos).
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_TOS, cs6)
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, 6)
	if so.v6 {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_TCLASS, cs6)
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 0)
	}
	if err := unix.Bind(fd, sockaddr(so.local, so.v6)); err != nil {
		unix.Close(fd)
		return os.NewSyscallError("bind", err)
	}
	if sa, err := unix.Getsockname(fd); err == nil {
		so.local = addrPort(sa)
	}
	so.fd = fd
	return nil
}

// sockaddr converts an address for use with a socket. v6 says whether that is an IPv6 socket.
func sockaddr(a netip.AddrPort, v6 bool) unix.Sockaddr {
	if !v6 && a.Addr().Is4() {
		return &unix.SockaddrInet4{Port: int(a.Port()), Addr: a.Addr().As4()}
	}
	sa := &unix.SockaddrInet6{Port: int(a.Port()), Addr: a.Addr().As16()}
	if z := a.Addr().Zone(); z != "" {
		if n, err := strconv.ParseUint(z, 10, 32); err == nil {
			sa.ZoneId = uint32(n)
		} else if n, err := interfaceIndex(z); err == nil {
			sa.ZoneId = n
		}
	}
	return sa
}

func interfaceIndex(name string) (uint32, error) {
	i, err := net.InterfaceByName(name)
	if err != nil {
		return 0, err
	}
	return uint32(i.Index), nil
}

func addrPort(sa unix.Sockaddr) netip.AddrPort {
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(sa.Addr).Unmap(), uint16(sa.Port))
	}
	return netip.AddrPort{}
}

// turn is the thread's loop.
func (l *loop) turn() {
	for {
		l.set.Clear()
		l.t.calls.Watch(l.set)
		for i := range l.socks {
			if so := &l.socks[i]; so.fd >= 0 {
				l.set.Add(so.fd, pollset.In, so)
			}
		}
		at := l.deadline()
		if err := l.set.Wait(max(at-l.now(), 0)); err != nil {
			panic(fmt.Sprintf("heartbeat: %v", err)) // a descriptor of ours is bad: a bug
		}
		if !l.t.calls.Run(l.set) {
			return
		}
		for i := range l.socks {
			if l.socks[i].fd >= 0 && l.set.Ready(l.socks[i].fd) {
				l.read(i)
			}
		}
		l.work()
		for i, e := range l.events {
			l.t.emit(e)
			l.events[i] = nil
		}
		l.events = l.events[:0]
	}
}

// work does what is due: it retries sockets that could not be opened, sends pings, and checks each
// peer's silence.
func (l *loop) work() {
	now := l.now()
	if now >= l.retry {
		l.retry = now + time.Second
		for i := range l.socks {
			if l.socks[i].fd < 0 {
				_ = l.socks[i].open() // the path's status reports the error
			}
		}
	}
	l.unfed = l.t.Feed > 0 && now-l.fed > l.t.Feed
	for _, p := range l.peers {
		if l.unfed {
			p.sleep(now)
			continue
		}
		if p.send != nil && now >= p.next {
			l.ping(p, now)
		}
		l.events = p.look(now, p.reportLateness(now, l.events))
	}
}

// deadline returns when work is due next, even if no packet arrives.
func (l *loop) deadline() time.Duration {
	at := l.now() + time.Hour
	if slices.ContainsFunc(l.socks, func(so socket) bool { return so.fd < 0 }) {
		at = l.retry
	}
	if l.t.Feed > 0 && !l.unfed {
		at = min(at, l.fed+l.t.Feed+1)
	}
	for _, p := range l.peers {
		if l.unfed {
			break
		}
		if p.send != nil {
			at = min(at, p.next, p.deadline(), p.findLateness())
		}
	}
	return at
}

// read handles the datagrams that have arrived at a socket.
func (l *loop) read(sock int) {
	for range readBatch {
		n, from, err := unix.Recvfrom(l.socks[sock].fd, l.buf[:], 0)
		if err != nil {
			return // nothing more, or an error of an earlier sending
		}
		l.handleDatagram(sock, l.buf[:n], from)
	}
}

// handleDatagram checks one datagram, and then answers a ping or counts a pong.
func (l *loop) handleDatagram(sock int, b []byte, from unix.Sockaddr) {
	p, err := parsePacket(b)
	if err != nil {
		l.stats.Refused++
		return
	}
	k := l.keys[p.id]
	isKnown := k != nil && p.path < len(k.peer.paths)
	if !isKnown || !k.signer.check(b) || !k.windows[p.path].take(p.seq) {
		l.stats.Refused++
		return
	}
	l.stats.Received++
	r := k.peer
	l.dropOlder(r, k)
	now := l.now()
	if p.kind == kindPing {
		r.notePing(p.path)
		if r.send == nil || l.unfed {
			return
		}
		// The pong goes to the ping's source address, from the socket at which the ping arrived.
		l.sendTo(r, p.path, sock, from, &packet{kind: kindPong, path: p.path, time: p.time, held: int64(l.now() - now)})
		return
	}
	// The pong echoes a time of this host's own clock. The sequence numbers make sure that each
	// pong counts only once.
	rtt := now - time.Duration(p.time) - time.Duration(p.held)
	if rtt < 0 || time.Duration(p.time) > now || time.Duration(p.time) < r.since {
		l.stats.Refused++
		return
	}
	l.events = r.answered(now, p.path, rtt, l.events)
}

// ping sends a ping on every path of the peer.
func (l *loop) ping(r *remote, now time.Duration) {
	for i := range r.to {
		t := &r.to[i]
		r.pinged(i)
		t.err = l.sendTo(r, i, t.sock, t.sa, &packet{kind: kindPing, path: i, time: int64(now)})
	}
	// Keep the rhythm, but do not catch up on missed pings.
	r.next += l.t.Interval
	if r.next <= now {
		r.next = now + l.t.Interval
	}
}

func (l *loop) sendTo(r *remote, path, sock int, to unix.Sockaddr, p *packet) error {
	if l.socks[sock].fd < 0 {
		return nil // the path's status reports the socket's error
	}
	r.to[path].seq++
	p.id, p.seq = r.sendID, r.to[path].seq
	err := unix.Sendto(l.socks[sock].fd, r.send.appendPacket(l.out[:0], p), 0, to)
	if errors.Is(err, unix.EAGAIN) {
		return nil // the queue is full: as good as lost on the way
	}
	return err
}

// addPeer makes the paths to a peer, or replaces them if its addresses have changed. Path i leads
// from socket i to address i, and the shorter list repeats its last item. A known peer keeps its
// keys. Its sequence numbers must then keep growing, or it would refuse the packets as replays.
func (l *loop) addPeer(name string, addrs []netip.AddrPort) error {
	old := l.peers[name]
	if old != nil && slices.Equal(old.addrs, addrs) {
		return nil
	}
	if old == nil && len(l.peers) >= maxPeers {
		return fmt.Errorf("more than %d hosts", maxPeers)
	}
	n := max(len(addrs), len(l.socks))
	r := &remote{state: newState(name, l.t.Interval, l.t.Timeout, l.now(), n), addrs: addrs, to: make([]pathTo, n), since: l.now()}
	for i := range r.to {
		t := &r.to[i]
		t.sock, t.addr = min(i, len(l.socks)-1), addrs[min(i, len(addrs)-1)]
		v6 := l.socks[t.sock].v6
		if !v6 && !t.addr.Addr().Is4() {
			return fmt.Errorf("path %d leads from %s to %s: addresses of different versions", i, l.socks[t.sock].local, t.addr)
		}
		t.sa = sockaddr(t.addr, v6)
	}
	if old != nil {
		r.send, r.sendID, r.next, r.recv = old.send, old.sendID, old.next, old.recv
		for _, k := range r.recv {
			k.peer = r
		}
		for i := range r.to {
			r.to[i].seq = 1 // a new path; an old path continues above all earlier numbers
			for _, t := range old.to {
				r.to[i].seq = max(r.to[i].seq, t.seq+1)
			}
		}
	}
	l.peers[name] = r
	return nil
}

func (l *loop) removePeer(name string) {
	if r := l.peers[name]; r != nil {
		for _, k := range r.recv {
			delete(l.keys, k.id)
		}
		delete(l.peers, name)
	}
}

// expect accepts the peer's packets with the keys k, in addition to those with earlier keys.
func (l *loop) expect(peer string, k Keys) error {
	r := l.peers[peer]
	if r == nil {
		return fmt.Errorf("host %s is not known to heartbeats", peer)
	}
	if l.keys[k.ID] != nil {
		return fmt.Errorf("keys %x are known already", k.ID)
	}
	rk := &recvKey{peer: r, id: k.ID, signer: newSigner(k.recv)}
	l.keys[k.ID] = rk
	r.recv = append(r.recv, rk)
	if len(r.recv) > maxExpected {
		// Drop the second oldest key, because the oldest may be in use.
		delete(l.keys, r.recv[1].id)
		r.recv = append(r.recv[:1], r.recv[2:]...)
	}
	return nil
}

// dropOlder forgets the keys from before k.
func (l *loop) dropOlder(r *remote, k *recvKey) {
	for r.recv[0] != k {
		delete(l.keys, r.recv[0].id)
		r.recv = r.recv[1:]
	}
}

// use signs all further packets to the peer with the keys k. The sequence numbers begin again,
// because the peer tracks them for each key.
func (l *loop) use(peer string, k Keys) error {
	r := l.peers[peer]
	if r == nil {
		return fmt.Errorf("host %s is not known to heartbeats", peer)
	}
	if r.send == nil {
		r.next = l.now()
	}
	r.send, r.sendID = newSigner(k.send), k.ID
	for i := range r.to {
		r.to[i].seq = 0
	}
	return nil
}

func (l *loop) view(peer string) view {
	v := view{Stats: l.stats}
	r := l.peers[peer]
	if r == nil {
		return v
	}
	v.Up, v.Known = r.up, r.known
	now := l.now()
	v.Paths = make([]PathStatus, len(r.to))
	for i := range r.to {
		t, so := &r.to[i], &l.socks[r.to[i].sock]
		v.Paths[i] = r.status(now, i)
		v.Paths[i].Local, v.Paths[i].Addr = so.local.String(), t.addr.String()
		if err := errors.Join(so.err, t.err); err != nil {
			v.Paths[i].Err = err.Error()
		}
	}
	return v
}
