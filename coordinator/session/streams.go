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
	"colod/coordinator/internal/settings"
	"colod/coordinator/internal/statedir"
	"colod/coordinator/peer"
	"colod/coordinator/platform"
	"colod/internal/certs"
	"colod/internal/checkpoint/differ"
	"colod/internal/fallback"
	"colod/internal/sys/netconn"
	"colod/proxy"
	"colod/qmp"
	"colod/qmp/relay"
)

// OffersAhead is what a node says of itself whose relay takes memory that is sent ahead of a checkpoint.
const OffersAhead = "differences-ahead-1"

// OffersEqualPages is what a node says of itself whose relay takes digests in place of pages that its guest has already.
const OffersEqualPages = "equal-pages-1"

// OffersEarly is what a node says of itself whose relay takes checkpoints that begin early.
const OffersEarly = "early-checkpoints-1"

// OffersDifferences is what a node says of itself whose relay reads the state as differences, in the format of package differ.
const OffersDifferences = "differences-2"

const dialTimeout = 5 * time.Second

// Network is what connects this node with the others.
type Network interface {
	// Dial makes a connection to a node over the path that is in the best
	// health; TLS is up to the caller.
	Dial(ctx context.Context, to string, class peer.Class, plain bool) (net.Conn, error)
	// Offers reports whether a connected node has said that it knows something that earlier releases did not.
	Offers(node, what string) bool
	// MemoryIsShort reports whether a connected node has said that its host is short of memory.
	MemoryIsShort(node string) bool
}

// Streams make and take the connections of a pair's sessions, which carry the guest's state, disks and network.
type Streams struct {
	Pair     *config.Pair
	Dir      string // of the VM
	Platform platform.Platform
	Identity *certs.Identity
	Network  Network
	Relayed  func(relay.Checkpoint) // is told of each checkpoint that was sent
	Log      zerolog.Logger

	// BeforeLoad, if set, returns what the secondary's VM needs in each checkpoint; see [relay.Options].
	BeforeLoad func(context.Context) (func(context.Context) error, error)
	// BeforeRequest is that of [relay.Options].
	BeforeRequest func(ctx context.Context, n uint64) error
	// QEMU, if set, returns the version of the secondary's VM.
	QEMU func() qmp.Version
}

// Stream is a connection that another node has made, with its greeting.
type Stream struct {
	Conn     net.Conn // secured, unless it is plain
	Raw      net.Conn // beneath it
	From     string   // the other node by its certificate; "" on a plain one
	Plain    bool
	Greeting *Greeting
}

// token proves that a connection comes from the node that the ctl connection speaks with.
func (s *Session) token(class peer.Class) [32]byte {
	if class == peer.ClassDisk {
		return s.Derive("disk")
	}
	return s.Derive("state")
}

func (o *Streams) options(s *Session) relay.Options {
	key := differ.DigestKey(s.Derive("pages"))
	return relay.Options{Key: &key, Copy: settings.ReadLive(s.Ctx, o.Pair).State.Transport == "copy", OnEnd: func(err error) {
		if err != nil && !errors.Is(err, relay.ErrCut) {
			o.Log.Info().Err(err).Msg("state relay ended")
		}
		if r := s.Relay(); r != nil && !r.Stats().Primary && r.Stats().Phase == relay.Transferring {
			statedir.NoteUnloaded(o.Dir)
		}
	}}
}

// pages is for how many pages of the guest's memory both nodes remember what was sent.
func (o *Streams) pages(s *Session, memory int64) int {
	return int(settings.ReadLive(s.Ctx, o.Pair).State.Differences.For(config.Size(memory)) / 4096)
}

// Connect makes the way of the guest's state to the session's other node: what QEMU sends to the session's socket. memory is the size of the
// guest's, and ram that memory, or nil.
func (o *Streams) Connect(s *Session, memory int64, ram relay.Memory) (platform.Relay, error) {
	opt := o.options(s)
	opt.OnCheckpoint, opt.Lead = o.Relayed, s.Lead.Load()
	opt.Pages = o.pages(s, memory)
	opt.Reads = func() bool { return o.Network.Offers(s.With, OffersDifferences) }
	opt.Memory = ram
	opt.ReadsOffers = func() bool { return o.Network.Offers(s.With, OffersEqualPages) }
	opt.ReadsEarly = func() bool { return o.Network.Offers(s.With, OffersEarly) }
	opt.Short = func() bool { return o.isMemoryShort(s) }
	r, err := o.Platform.PrimaryRelay(s.Sock(o.Dir), func(ctx context.Context) (net.Conn, error) { return o.Dial(ctx, s, peer.ClassState) }, opt)
	if err != nil {
		return nil, err
	}
	s.SetRelay(r)
	return r, nil
}

// shortShown is how long the status shows that memory was short. The cache grows only after such a time without pressure.
const shortShown = time.Minute

// isMemoryShort reports whether one of the session's hosts is short of memory, and says so in the status.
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

// Dial makes a connection of class state or disk to the session's other node, secured unless state.encryption is plain, and greets it.
func (o *Streams) Dial(ctx context.Context, s *Session, class peer.Class) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	plain := o.Pair.State.Encryption == "plain"
	raw, err := o.Network.Dial(ctx, s.With, class, plain)
	if err != nil {
		return nil, err
	}
	s.Carries(raw)
	// The end of ctx ends the greeting, too: whoever cuts the session waits for this, and the other node may be frozen.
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
	if err := greet(conn, &Greeting{Pair: o.Pair.Name, session: s.Name, token: s.token(class)}, dialTimeout); err != nil {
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
	link, err := o.Platform.Link(ctx, raw, o.Identity.Client(s.With), false, proxy.Hello{Pair: o.Pair.Name, Session: s.CardNumber(card)}, nil)
	if err != nil {
		return nil, certs.Explain(err)
	}
	s.CarriesLink(raw, link)
	return link, nil
}

// Admit answers the greeting of a connection: whether it is one of the session, which is nil if there is none.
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
	what := "state of VM " + o.Pair.Name + " is"
	if class == peer.ClassDisk {
		what = "disks of VM " + o.Pair.Name + " are"
	}
	switch {
	case g.Pair != o.Pair.Name || g.session != s.Name:
		return fmt.Errorf("session %q of VM %q is not expected here", g.session, g.Pair)
	case subtle.ConstantTimeCompare(want[:], g.token[:]) != 1:
		return errors.New("the token is wrong")
	case !in.Plain && in.From != s.With:
		return fmt.Errorf("host %q is not the other host of this session of VM %s, which is %q", in.From, o.Pair.Name, s.With)
	case in.Plain != (o.Pair.State.Encryption == "plain"):
		return fmt.Errorf("the %s to be sent with encryption %q, and arrived with a different one; set state.encryption to the same value on both hosts", what, o.Pair.State.Encryption)
	}
	return nil
}

// AcceptState joins a state connection with the VM here. It is called on the connection's goroutine.
func (o *Streams) AcceptState(ctx context.Context, s *Session, in *Stream) error {
	if err := o.Admit(s, peer.ClassState, in); err != nil {
		return err
	}
	if err := in.Conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	opt := o.options(s)
	opt.BeforeRequest = o.BeforeRequest
	if o.QEMU != nil {
		opt.QEMUMajor = o.QEMU().Major
	}
	if m := s.copyMemory.Load(); m != nil {
		opt.CopyMemory = m
	}
	if o.BeforeLoad != nil {
		var err error
		if opt.BeforeLoad, err = o.BeforeLoad(ctx); err != nil {
			return err
		}
	}
	r, err := o.Platform.SecondaryRelay(s.Ctx, in.Conn, s.Sock(o.Dir), opt)
	if err != nil {
		return err
	}
	s.SetRelay(r)
	return nil
}
