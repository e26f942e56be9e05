package coordinator

import (
	"context"
	"fmt"
	"net"
	"time"

	"colod/coordinator/driver"
	"colod/coordinator/driver/session"
	"colod/coordinator/health/events"
	"colod/coordinator/peer"
	"colod/coordinator/trial"
	"colod/internal/certs"
	"colod/internal/sys/netconn"
	"colod/proxy"
)

// This file makes the Daemon the peer.Handler. It finds the driver or the part of the host that each
// report, message and connection of the other hosts is for.
//
// In its "facts", a host describes itself and its VMs (facts.go). The timeline is the list that
// colod events shows. A session is the life of one secondary, with its connections. A connection's
// class is its purpose. A roll call asks the witness whether a silent host is still alive.

// HandleUp greets a host that has connected, and informs the drivers.
func (d *Daemon) HandleUp(host string) {
	go d.timeline.RecordReturn(host, time.Now())
	// These facts lack the views of the VMs, which tellFacts sends a moment later. Collecting the
	// views waits for the drivers' loops, and a report that the host is lost again must not wait
	// for those loops.
	d.peers.Send(host, peer.HostItself, factsKind, facts{Host: d.entry(), Tries: true, Site: d.roster.Digest(), Timeline: d.timeline.Digest()})
	wake(d.met)
	for _, drv := range d.roster.Drivers() {
		drv.Peers.Up(host)
	}
}

// HandleDown reports a host's loss to the drivers, and records it in the timeline.
func (d *Daemon) HandleDown(host, reason string) {
	for _, drv := range d.roster.Drivers() {
		drv.Peers.Down(host, reason)
	}
	go d.timeline.RecordLoss(host, time.Now())
	if d.peers.IsCutOff(host) {
		d.roster.Wake() // no VM needs the link any more
	}
}

// HandleRemoval ends the checks of a removed host, and reports it to the drivers as lost.
func (d *Daemon) HandleRemoval(host string) {
	wake(d.forgot)
	for _, drv := range d.roster.Drivers() {
		drv.Peers.Down(host, "it was removed from the site")
	}
}

// HandleDeadPath ends the VMs' sessions that use a dead network path.
func (d *Daemon) HandleDeadPath(host string, isOver func(local, remote net.Addr) bool) {
	for _, drv := range d.roster.Drivers() {
		drv.Sessions.Leave(host, isOver)
	}
}

// HandleHeartbeatRestart counts a restart of the heartbeat process.
func (d *Daemon) HandleHeartbeatRestart() { d.sup.Restarted() }

// HandleRefusal has the registry read soon, because it may already list the refused host.
func (d *Daemon) HandleRefusal() { wake(d.unknownHost) }

// ListWaiters returns each driver's knowledge of the other hosts.
func (d *Daemon) ListWaiters() (all []peer.Waiter) {
	for _, drv := range d.roster.Drivers() {
		all = append(all, &drv.Peers)
	}
	return all
}

// IsMuted is true for a trial's VM while the trial simulates a silent host.
func (d *Daemon) IsMuted(vm string) bool { return trial.Is(vm) && d.trial.IsSilent() }

// HandleMessage gives a message about a VM to the VM's driver, or to the roster if there is no
// driver. It ignores a message about the sending host whose kind this colod does not know.
func (d *Daemon) HandleMessage(from, vm, kind string, body []byte) {
	if vm == peer.HostItself {
		switch kind {
		case events.MessageKind:
			d.timeline.TakeEntry(from, body)
		case factsKind:
			d.takeFacts(from, body)
		}
		return
	}
	drv := d.roster.Driver(vm)
	if drv == nil {
		if d.roster.RefuseIdle(from, vm, kind, body) {
			return
		}
		drv = d.roster.Driver(vm) // the driver may have been made just now
	}
	if drv == nil {
		d.roster.HandleUnknown(from, vm, kind, body)
		return
	}
	drv.Peers.Meet(from)
	drv.Message(from, kind, body)
}

// HandleRequests gives another host's connection to the API server.
func (d *Daemon) HandleRequests(from string, conn net.Conn) { d.server.AnswerHost(conn, from) }

// HandleStream gives a connection to the trial, or to the driver of the VM that its greeting names.
func (d *Daemon) HandleStream(ctx context.Context, class peer.Class, raw net.Conn, plain bool) error {
	switch class {
	case peer.ClassTrial:
		d.trial.Handle(ctx, raw, plain)
		return nil
	case peer.ClassNet:
		return d.acceptNet(ctx, raw)
	}
	err := d.acceptStream(ctx, class, raw, plain)
	if err != nil {
		raw.Close()
	}
	return err
}

// acceptNet accepts the connection between the two data paths of a VM.
func (d *Daemon) acceptNet(ctx context.Context, raw net.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, peer.HandshakeTimeout)
	defer cancel()
	var drv *driver.Driver
	var number uint64
	link, err := d.opt.Platform.Link(ctx, raw, d.id.Server(d.peers.Names()), true, proxy.Hello{}, func(h proxy.Hello) error {
		drv, number = d.roster.Driver(h.VM), h.Session
		if drv == nil {
			return fmt.Errorf("VM %q is not known here", h.VM)
		}
		return drv.Sessions.ExpectLink(h)
	})
	if err != nil {
		return certs.Explain(err)
	}
	if err = drv.AcceptLink(link, raw, number); err != nil {
		link.Close()
	}
	return err
}

// acceptStream accepts the connection that carries a VM's state, or its disk writes, to its
// secondary.
func (d *Daemon) acceptStream(ctx context.Context, class peer.Class, raw net.Conn, plain bool) error {
	in, err := d.receiveStream(ctx, raw, plain)
	if err != nil {
		return err
	}
	switch drv := d.roster.Driver(in.Greeting.VM); {
	case drv == nil:
		return session.Refuse(in.Conn, fmt.Errorf("VM %q is not known here", in.Greeting.VM))
	case class == peer.ClassDisk:
		return drv.Sessions.AcceptDisk(ctx, in)
	default:
		return drv.Sessions.AcceptState(ctx, in)
	}
}

// receiveStream reads the greeting of a connection of class state or disk. Unless the connection is
// plain, it runs the TLS handshake first.
func (d *Daemon) receiveStream(ctx context.Context, raw net.Conn, plain bool) (in *session.Stream, err error) {
	in = &session.Stream{Conn: raw, Raw: raw, Plain: plain}
	if !plain {
		if in.Conn, in.From, err = d.peers.AcceptTLS(ctx, netconn.Gather(raw)); err != nil {
			return nil, err
		}
	}
	if err = in.Conn.SetDeadline(time.Now().Add(peer.HandshakeTimeout)); err != nil {
		return nil, err
	}
	if in.Greeting, err = session.ReadGreeting(in.Conn); err != nil {
		return nil, err
	}
	netconn.Known(ctx)
	return in, nil
}
