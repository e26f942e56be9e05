// Package platform declares, as interfaces, what a VM's driver works with: the VM's network path
// through the kernel, the data path, QEMU and the state relay. Package host implements them for a
// real host, and package platformtest for tests.
package platform

import (
	"context"
	"crypto/tls"
	"net"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/coordinator/config"
	"colod/coordinator/witness/registry"
	"colod/netfilter"
	"colod/netfilter/firewall"
	"colod/proxy"
	"colod/qmp/relay"
)

// The driver is the code that runs one VM on a host (package driver). The network path is the set
// of devices and filters between the VM's tap and its bridge. The data path handles the VM's frames
// on it: it mirrors input, and holds and compares output. The state relay carries checkpoints from
// the primary's QEMU to the secondary's. "Class net" is the connection between two hosts' data
// paths (package peer).

// Platform creates the parts that a VM's driver works with: the network path, the data path, QEMU
// and the state relay.
type Platform interface {
	Adopter
	// AddPrivateFiles denies the files of a configuration, such as its VMs' disks, to other VMs
	// that are launched later.
	AddPrivateFiles(*config.Config)
	// WatchNetwork calls changed after each change of the host's network devices, until stop is
	// called.
	WatchNetwork(changed func()) (stop func(), err error)
	// OpenPath creates or adopts the network devices between the VM and its bridge.
	OpenPath(p *config.Pair) (Path, error)
	// OpenDataPath starts the data path on a path.
	OpenDataPath(p *config.Pair, path Path, log zerolog.Logger, events func(proxy.Event)) (DataPath, error)
	// Link turns raw into a secured connection of class net. Only the preamble was sent on raw: the
	// first 16 bytes, which name the connection's class. Link owns raw from then on. On the server
	// side, check accepts or rejects the greeting.
	Link(ctx context.Context, raw net.Conn, conf *tls.Config, server bool, hello proxy.Hello, check func(proxy.Hello) error) (NetLink, error)
	// LaunchQEMU launches a QEMU with the run directory dir. AdoptQEMU connects to the QEMU that runs
	// there, and returns qmp.ErrNoQEMU if there is none. EndStale ends a QEMU that cannot be adopted.
	LaunchQEMU(ctx context.Context, p *config.Pair, dir string, incoming bool) (QEMU, error)
	AdoptQEMU(ctx context.Context, dir string) (QEMU, error)
	EndStale(ctx context.Context, dir string) error
	// Facts returns what the host can run with this QEMU binary. It fills only the fields about
	// QEMU, the accelerators and the processor's model and flags.
	Facts(ctx context.Context, binary string) registry.Node
	// PrimaryRelay and SecondaryRelay carry the VM's state between the two QEMUs; see package
	// relay.
	PrimaryRelay(sock string, dial func(context.Context) (net.Conn, error), opt relay.Options) (Relay, error)
	SecondaryRelay(ctx context.Context, conn net.Conn, sock string, opt relay.Options) (Relay, error)
}

const (
	// CheckTimeout limits the wait for the answer of a healthy QEMU.
	CheckTimeout = time.Second
	// AskTimeout is how long a caller waits for an answer of QEMU's monitor before others may use
	// the monitor. A later answer still counts.
	AskTimeout = 200 * time.Millisecond
)

// Path is the VM's network path through the kernel. *netfilter.Path implements it.
type Path interface {
	proxy.Path
	// Detach leaves the path's devices and filters in place. Remove removes them.
	Detach() error
	Remove() error
	// Leave is Remove, except for the uplink, which the VM's next path keeps using.
	Leave() error
	// HandOver connects the VM to its bridge directly, without colod. Join prepares that, and
	// reports whether the bridge has accepted the tap.
	HandOver() error
	Join() (ready bool, err error)
	// Verify returns what other programs have changed in the path's devices and filters.
	Verify() error
	// Repair undoes such changes, and describes its repairs. It returns netfilter.ErrGone if the
	// tap was deleted.
	Repair() (repairs string, isNewUplink bool, err error)
	// Carrier returns why no client can reach the VM by this path, or nil.
	Carrier() error
	// Firewall returns the rules of the host's firewall that may drop the VM's packets.
	Firewall() ([]firewall.Finding, error)
	// Learned lists the MAC addresses that the bridge knows in the VM's VLANs.
	Learned() ([]netfilter.Learned, error)
	// OpenDetour leads the VM's input other than TCP through the data path.
	OpenDetour(listen func(device string, mark uint32) error) (*netfilter.Detour, error)
}

// NetLink is a secured connection of class net, to be given to a DataPath.
type NetLink interface {
	// PeerName returns the host's name in the peer's certificate.
	PeerName() string
	// HangUp breaks the connection, also when a DataPath has the link already.
	HangUp()
	Close() error
	// ProxyLink returns the connection as package proxy takes it.
	ProxyLink() *proxy.Link
}

// DataPath is *proxy.Proxy, except for the type of the link. It serves one network card.
type DataPath interface {
	VMDataPath
	StartPrimary(ctx context.Context, link NetLink, s proxy.Session) error
	StartSecondary(ctx context.Context, link NetLink, s proxy.Session) error
	// BeginEarly lets checkpoint n begin early. Normally Hold waits a round trip, in which the two
	// data paths exchange the messages "begin" and "ready". After BeginEarly, Hold does not wait for
	// "ready". The secondary's host then keeps the order: it holds QEMU's request back until
	// AwaitBegin reports that "begin" has arrived (proxy/early.go).
	BeginEarly(n uint64)
	AwaitBegin(n uint64, begun func())
	// CountAnswers returns how many requests of clients the primary has not answered, and how many
	// of its frames with data were released without a checkpoint.
	CountAnswers() (open int, agreed uint64)
	// ExcuseSilence sets the function that reports whether the primary waits for a disk. Output
	// that only the secondary has sent is then no divergence.
	ExcuseSilence(isWaitingForDisk func() bool)
	// Reconfigure replaces the comparison timeouts and the tolerances.
	Reconfigure(holdMin, holdMax time.Duration, tolerances []compare.Tolerance)
	// Replug opens the sockets on the uplink again, after that device was replaced.
	Replug(context.Context) error
	// Observe attaches the observer that start makes to the primary's comparison, for a recording.
	// Unobserve detaches it, and reports whether it has seen everything up to now.
	Observe(ctx context.Context, start func(cfg compare.Config, state []byte, mono, real int64) compare.Observer) error
	Unobserve(ctx context.Context, obs compare.Observer) (bool, error)
}

// VMDataPath has the operations that apply to the data paths of all network cards of a VM at once.
// *proxy.Proxy documents them. For a VM with one card, it is that card's data path.
type VMDataPath interface {
	// RunUnprotected lets an unprotected VM's traffic flow, and Mute blocks the VM's output.
	RunUnprotected(context.Context) error
	Mute(context.Context) error
	// Moment calls found when no client waits for a response.
	Moment(found func())
	// Hold begins checkpoint n on the primary's host, and holds the VM's output. With n == 0, no
	// checkpoint follows, and the output is held until BecomeUnprotected or Mute.
	Hold(n uint64, done func(error))
	// Stopped tells the secondary's host when the primary was paused for checkpoint n.
	Stopped(n uint64, at time.Time)
	// Deaf gives the time in which QEMU was pausing the primary, and may have discarded input. The
	// data path later injects again the TCP segments that the VM has not acknowledged.
	Deaf(from, to time.Time)
	// Cover ends checkpoint n, and releases the output from before the primary resumed.
	Cover(n uint64, resume time.Time, done func(error))
	// SecondaryStopped and SecondaryResumed report the secondary's pause for a checkpoint.
	SecondaryStopped(at time.Time)
	SecondaryResumed(at time.Time)
	// BecomeUnprotected lets a primary continue unprotected, and Promote lets a secondary take over. The host
	// must have won the ownership record.
	BecomeUnprotected(context.Context) error
	Promote(context.Context) error
	// SetCheckpointCost gives the duration of a checkpoint, which the comparison timeout follows.
	SetCheckpointCost(time.Duration)
	// SetBuffered(true) makes output wait for a checkpoint instead of being compared. It takes
	// effect at the next checkpoint.
	SetBuffered(bool)
	// Announce tells the switches that an unprotected VM's MAC addresses are on this host.
	Announce()
	Stats() proxy.Stats
	// Waits returns how many frames with data were released, and their total wait.
	Waits() (frames uint64, sum time.Duration)
	// WarmUp returns the longest wait for the secondary shortly after a checkpoint, since the last
	// call.
	WarmUp() time.Duration
	Close() error
}

// Relay is *relay.Relay.
type Relay interface {
	Cut()
	Done() <-chan struct{}
	Err() error
	Stats() relay.Stats
	// ReplyEarly lets checkpoint n begin early, and reports whether it can. Normally the primary's
	// QEMU sends a request, and waits a round trip for the secondary's reply. In an early checkpoint,
	// the relay on the primary's host gives that reply itself (qmp/relay/early.go).
	ReplyEarly(n uint64) bool
}

var _ Relay = (*relay.Relay)(nil)

// VMDir returns the run directory of a VM's QEMU, which holds its sockets and its registry.
func VMDir(runDir, vm string) string { return filepath.Join(runDir, "vm", vm) }
