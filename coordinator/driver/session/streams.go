package session

import (
	"context"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/statedir"
	"colod/coordinator/peer"
	"colod/coordinator/site"
	"colod/internal/certs"
	"colod/internal/fallback"
	"colod/internal/sys/netconn"
	"colod/proxy"
	"colod/qmp"
	"colod/qmp/relay"
	"colod/qmp/relay/differ"
)

// This file makes and accepts a session's connections, and starts the state relay on each host.
//
// A session is one period of replication to one secondary, and s.With is its other host. The relay
// carries the VM's state, which is its memory and devices, between the two QEMUs. A connection's
// class is its purpose: state, disk, or net for the data paths. The hosts' control messages use the
// ctl connection, which belongs to no session.
//
// The primary's host calls Dial, and sends a greeting with the VM's name, the session's name and a
// token. The secondary's host checks the greeting in Admit, and answers it.

const dialTimeout = 5 * time.Second

// Network connects this host with the others.
type Network interface {
	// Dial connects to a host over the healthiest network path. TLS is up to the caller.
	Dial(ctx context.Context, to string, class peer.Class, plain bool) (net.Conn, error)
	// MemoryIsShort reports whether a connected host has reported that it is short of memory.
	MemoryIsShort(host string) bool
}

// Streams makes and accepts the connections of a VM's sessions, which carry the VM's state, disk
// writes and network traffic.
type Streams struct {
	VMConfig *config.Pair
	Dir      string // QEMU's run directory
	Platform platform.Platform
	Identity *certs.Identity
	Network  Network
	Relayed  func(relay.Checkpoint) // is called for each checkpoint that was sent
	Log      zerolog.Logger

	// BeforeLoad returns the preparation that the secondary's QEMU needs in each checkpoint; see
	// [relay.Options].
	BeforeLoad func(context.Context) (func(context.Context) error, error)
	// BeforeRequest is passed on in [relay.Options].
	BeforeRequest func(ctx context.Context, n uint64) error
	// QEMU returns the version of the secondary's QEMU.
	QEMU func() qmp.Version
}

// Stream is a connection that another host has made, with its greeting.
type Stream struct {
	Conn     net.Conn // secured, unless it is plain
	Raw      net.Conn // the connection beneath TLS
	From     string   // the other host's name in its certificate; "" if Plain is set
	Plain    bool
	Greeting *Greeting
}

// token returns the proof that a connection comes from the session's other host. It is derived from
// the session's secret, which was sent over the ctl connection. A plain connection has no
// certificate, so the token is its only proof.
func (s *Session) token(class peer.Class) [32]byte {
	if class == peer.ClassDisk {
		return s.Derive("disk")
	}
	return s.Derive("state")
}

func (o *Streams) options(s *Session) relay.Options {
	key := differ.DigestKey(s.Derive("pages"))
	return relay.Options{Key: &key, Copy: site.ReadLive(s.Ctx, o.VMConfig).State.Transport == "copy", OnEnd: func(err error) {
		if err != nil && !errors.Is(err, relay.ErrCut) {
			o.Log.Info().Err(err).Msg("state relay ended")
		}
		// The secondary's stream has ended before a checkpoint was complete, so QEMU loads none of
		// it, and is intact. But QEMU looks just as it does after a failed load. Without the note,
		// a restarted colod would take that secondary for damaged.
		if r := s.Relay(); r != nil && !r.Stats().Primary && r.Stats().Phase == relay.Transferring {
			statedir.NoteUnloaded(o.Dir)
		}
	}}
}

// pages returns for how many pages of the VM's memory both hosts remember what was sent.
func (o *Streams) pages(s *Session, memory int64) int {
	return int(site.ReadLive(s.Ctx, o.VMConfig).State.Differences.For(config.Size(memory)) / 4096)
}

// Connect starts the primary's relay, which carries to the other host what QEMU sends to the
// session's socket. memory is the size of the VM's memory in bytes. ram gives access to that
// memory, and may be nil.
func (o *Streams) Connect(s *Session, memory int64, ram relay.Memory) (platform.Relay, error) {
	opt := o.options(s)
	opt.OnCheckpoint, opt.Lead = o.Relayed, s.Lead.Load()
	opt.Pages = o.pages(s, memory)
	opt.Memory = ram
	opt.Short = func() bool { return o.isMemoryShort(s) }
	r, err := o.Platform.PrimaryRelay(s.Sock(o.Dir), func(ctx context.Context) (net.Conn, error) { return o.Dial(ctx, s, peer.ClassState) }, opt)
	if err != nil {
		return nil, err
	}
	s.SetRelay(r)
	return r, nil
}

// shortShown is how long the status shows that memory was short. The relays' cache of sent pages
// grows only after such a time without pressure.
const shortShown = time.Minute

// isMemoryShort reports whether one of the session's hosts is short of memory, and says so in the
// status.
func (o *Streams) isMemoryShort(s *Session) bool {
	switch {
	case relay.MemoryIsShort():
		fallback.MemoryShort.ReportFor(s.Ctx, shortShown, "the primary's host is short of memory")
	case o.Network.MemoryIsShort(s.With):
		fallback.MemoryShort.ReportFor(s.Ctx, shortShown, "host "+s.With+" is short of memory")
	default:
		return false
	}
	return true
}

// Dial makes a connection of class state or disk to the session's other host, and sends the
// greeting. The connection uses TLS unless state.encryption is plain.
func (o *Streams) Dial(ctx context.Context, s *Session, class peer.Class) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	plain := o.VMConfig.State.Encryption == "plain"
	raw, err := o.Network.Dial(ctx, s.With, class, plain)
	if err != nil {
		return nil, err
	}
	s.Carries(raw)
	// The end of ctx must abort the greeting too, because whoever ends the session waits for Dial,
	// and the other host may be frozen.
	stop := context.AfterFunc(ctx, func() { netconn.CloseHard(raw) })
	defer stop()
	conn := raw
	if !plain {
		t := tls.Client(netconn.Gather(raw), o.Identity.Client(s.With))
		if err := t.HandshakeContext(ctx); err != nil {
			raw.Close()
			return nil, fmt.Errorf("secure the %s connection: %w", class, certs.Explain(err))
		}
		conn = t
	}
	if err := greet(conn, &Greeting{VM: o.VMConfig.Name, session: s.Name, token: s.token(class)}, dialTimeout); err != nil {
		raw.Close()
		return nil, fmt.Errorf("%s connection: %w", class, err)
	}
	if !stop() {
		return nil, fmt.Errorf("%s connection: %w", class, ctx.Err())
	}
	return conn, nil
}

// Links makes the connections between the two data paths of each of n network cards.
func (o *Streams) Links(ctx context.Context, s *Session, n int) ([]platform.NetLink, error) {
	links := make([]platform.NetLink, 0, n)
	for card := range n {
		link, err := o.link(ctx, s, card)
		if err != nil {
			for _, l := range links {
				err = errors.Join(err, l.Close())
			}
			return nil, err
		}
		links = append(links, link)
	}
	return links, nil
}

func (o *Streams) link(ctx context.Context, s *Session, card int) (platform.NetLink, error) {
	raw, err := o.Network.Dial(ctx, s.With, peer.ClassNet, false)
	if err != nil {
		return nil, err
	}
	s.Carries(raw)
	link, err := o.Platform.Link(ctx, raw, o.Identity.Client(s.With), false, proxy.Hello{VM: o.VMConfig.Name, Session: s.CardNumber(card)}, nil)
	if err != nil {
		return nil, certs.Explain(err)
	}
	s.CarriesLink(raw, link)
	return link, nil
}

// Admit accepts a connection that belongs to the session s, and refuses any other. It answers the
// greeting in both cases. s is nil if there is no session.
func (o *Streams) Admit(s *Session, class peer.Class, in *Stream) error {
	if err := o.check(s, class, in); err != nil {
		return Refuse(in.Conn, err)
	}
	s.Carries(in.Raw)
	return writeAnswer(in.Conn, nil)
}

func (o *Streams) check(s *Session, class peer.Class, in *Stream) error {
	if s == nil {
		return errors.New("no session is expected")
	}
	g, want := in.Greeting, s.token(class)
	what := "state of VM " + o.VMConfig.Name + " is"
	if class == peer.ClassDisk {
		what = "disks of VM " + o.VMConfig.Name + " are"
	}
	switch {
	case g.VM != o.VMConfig.Name || g.session != s.Name:
		return fmt.Errorf("session %q of VM %q is not expected here", g.session, g.VM)
	case subtle.ConstantTimeCompare(want[:], g.token[:]) != 1:
		return errors.New("the token is wrong")
	case !in.Plain && in.From != s.With:
		return fmt.Errorf("host %q is not the other host of this session of VM %s, which is %q", in.From, o.VMConfig.Name, s.With)
	case in.Plain != (o.VMConfig.State.Encryption == "plain"):
		return fmt.Errorf("the %s to be sent with encryption %q, and arrived with a different one; set state.encryption to the same value on both hosts", what, o.VMConfig.State.Encryption)
	}
	return nil
}

// AcceptState admits a state connection, and starts the relay between it and the secondary's QEMU.
// It is called on the connection's goroutine.
func (o *Streams) AcceptState(ctx context.Context, s *Session, in *Stream) error {
	if err := o.Admit(s, peer.ClassState, in); err != nil {
		return err
	}
	if err := in.Conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	opt := o.options(s)
	opt.BeforeRequest = o.BeforeRequest
	opt.QEMUMajor = o.QEMU().Major
	if m := s.copyMemory.Load(); m != nil {
		opt.CopyMemory = m
	}
	var err error
	if opt.BeforeLoad, err = o.BeforeLoad(ctx); err != nil {
		return err
	}
	r, err := o.Platform.SecondaryRelay(s.Ctx, in.Conn, s.Sock(o.Dir), opt)
	if err != nil {
		return err
	}
	s.SetRelay(r)
	return nil
}
