// Package platform is what a pair's driver works with: the guest's path through the kernel, the data path, the VM and the
// state relay, as interfaces. Package host makes the real ones; tests have their own.
package platform

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/coordinator/config"
	"colod/proxy"
	"colod/qmp/relay"
)

// Platform makes the parts of the world that a pair's driver works with:
// the guest's way through the kernel, the data path, the VM and the state
// relay. The host's real ones are made by Host; tests have their own.
type Platform interface {
	Adopter
	// WatchNetwork calls changed after each change of the host's network devices, until stop is called.
	WatchNetwork(changed func()) (stop func(), err error)
	// OpenPath makes or adopts the devices between guest and bridge.
	OpenPath(p *config.Pair) (Path, error)
	// OpenDataPath starts the data path on a path.
	OpenDataPath(p *config.Pair, path Path, log zerolog.Logger, events func(proxy.Event)) (DataPath, error)
	// Link makes a connection of class net of raw, of which only the
	// preamble was sent. It owns raw from then on. On the server side check
	// decides on the greeting received.
	Link(ctx context.Context, raw net.Conn, conf *tls.Config, server bool, hello proxy.Hello, check func(proxy.Hello) error) (NetLink, error)
	// LaunchVM launches a VM in dir; AdoptVM takes over the one that runs
	// there, qmp.ErrNoVM if there is none; EndStale ends one that cannot be
	// adopted.
	LaunchVM(ctx context.Context, p *config.Pair, dir string, incoming bool) (VM, error)
	AdoptVM(ctx context.Context, dir string) (VM, error)
	EndStale(ctx context.Context, dir string) error
	// Facts are what the host can run with the QEMU binary.
	Facts(ctx context.Context, binary string) HostFacts
	// PrimaryRelay and SecondaryRelay carry the state; see package relay.
	PrimaryRelay(sock string, dial func(context.Context) (net.Conn, error), opt relay.Options) (Relay, error)
	SecondaryRelay(ctx context.Context, conn net.Conn, sock string, opt relay.Options) (Relay, error)
}

const (
	// CheckTimeout bounds a question to a VM that is well.
	CheckTimeout = time.Second
	// AskTimeout is how long an answer of the monitor is waited for before others
	// may ask it; it may still come later, and counts.
	AskTimeout = 200 * time.Millisecond
)

// Path is the guest's way through the kernel; *netfilter.Path, but for the
// type of the mode.
type Path interface {
	proxy.Path
	// Detach leaves everything as it is; Remove takes it all out.
	Detach() error
	Remove() error
}

// NetLink is a secured connection of class net, to be given to a DataPath.
type NetLink interface {
	// PeerName is the node in the peer's certificate.
	PeerName() string
	// HangUp breaks the connection, also when a DataPath has the link already.
	HangUp()
	Close() error
}

// DataPath is *proxy.Proxy, but for the type of the link. It serves one network card.
type DataPath interface {
	GuestPath
	StartPrimary(ctx context.Context, link NetLink, s proxy.Session) error
	StartSecondary(ctx context.Context, link NetLink, s proxy.Session) error
}

// GuestPath is what is done with the data paths of all network cards of a guest at once. With one card it is that card's.
type GuestPath interface {
	Solo(context.Context) error
	Mute(context.Context) error
	Moment(found func())
	Hold(n uint64, done func(error))
	Stopped(n uint64, at time.Time)
	Deaf(from, to time.Time)
	Cover(n uint64, resume time.Time, done func(error))
	SecondaryStopped(at time.Time)
	SecondaryResumed(at time.Time)
	GoSolo(context.Context) error
	Promote(context.Context) error
	SetCheckpointCost(time.Duration)
	SetBuffered(bool)
	Announce()
	Stats() proxy.Stats
	Waits() (frames uint64, sum time.Duration)
	WarmUp() time.Duration
	Close() error
}

// Relay is *relay.Relay.
type Relay interface {
	Cut()
	Done() <-chan struct{}
	Err() error
	Stats() relay.Stats
}

var _ Relay = (*relay.Relay)(nil)

// EarlyRelay is a Relay that can save a checkpoint the round trip of QEMU's request.
type EarlyRelay interface {
	ReplyEarly(n uint64) bool
}

// EarlyPath is a DataPath that can save a checkpoint the round trip of its marks.
type EarlyPath interface {
	BeginEarly(n uint64)
	AwaitBegin(n uint64, begun func())
}

var (
	_ EarlyRelay = (*relay.Relay)(nil)
	_ EarlyPath  = (*proxy.Proxy)(nil)
)

// ErrNotRecorded is the answer of a data path that is no listener.
var ErrNotRecorded = errors.New("this data path cannot be recorded")

// Observable is a data path that can be recorded.
type Observable interface {
	Observe(ctx context.Context, start func(cfg compare.Config, state []byte, mono, real int64) compare.Observer) error
	Unobserve(ctx context.Context, obs compare.Observer) (bool, error)
}

// VMDir is where a pair's VM has its sockets and registry.
func VMDir(runDir, pair string) string { return filepath.Join(runDir, "vm", pair) }
