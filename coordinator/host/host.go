// Package host makes the parts of a real host that package platform describes.
package host

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/coordinator/platform"
	"colod/internal/divergence/report"
	"colod/internal/fallback"
	"colod/internal/sys/hostnet"
	"colod/internal/sys/priority"
	"colod/netfilter"
	"colod/proxy"
	"colod/qmp"
	"colod/qmp/relay"
)

// Host is the Platform of a real host.
type Host struct {
	runDir   string
	stateDir string
	private  struct { // what no guest's image may refer to
		sync.Mutex
		paths []string
	}
	accel *accelChoice
	known struct {
		sync.Mutex
		basis basis
		facts platform.HostFacts
	}
}

// NewHost prepares the platform of the node with this configuration.
func NewHost(cfg *config.Config) *Host {
	h := &Host{runDir: cfg.RunDir, stateDir: cfg.StateDir, accel: newAccelChoice(cfg.RunDir)}
	h.AddPrivateFiles(cfg)
	return h
}

// AddPrivateFiles keeps the files of a configuration, such as its guests' disks, from other guests that are launched later.
func (h *Host) AddPrivateFiles(cfg *config.Config) {
	h.private.Lock()
	defer h.private.Unlock()
	for _, path := range privateFiles(cfg) {
		if !slices.Contains(h.private.paths, path) {
			h.private.paths = append(h.private.paths, path)
		}
	}
}

func (h *Host) listPrivateFiles() []string {
	h.private.Lock()
	defer h.private.Unlock()
	return slices.Clone(h.private.paths)
}

// privateFiles are colod's own files and the disks of all guests. Who breaks out of a guest can make its image refer to any file.
func privateFiles(cfg *config.Config) []string {
	all := []string{cfg.File, cfg.TLS.Key, cfg.API.Key, cfg.API.Tokens, cfg.RunDir, filepath.Join(cfg.StateDir, "audit.log")}
	if e := cfg.Arbiter.Etcd; e != nil {
		all = append(all, e.Key)
	}
	for _, dir := range []string{"backing", "certificates", "disks", "events", "guests", "nvram", "pairs", "reports", "site", "site-files", "site-keys", "trial"} {
		all = append(all, filepath.Join(cfg.StateDir, dir))
	}
	for _, p := range cfg.Pairs {
		for _, d := range p.Disks {
			all = append(all, d.Path, d.Path+".snapshots")
		}
	}
	return slices.DeleteFunc(all, func(path string) bool { return !filepath.IsAbs(path) })
}

// hostPath gives netfilter's path the proxy's type of mode; the values are the same.
type hostPath struct{ *netfilter.Path }

func (p hostPath) SetMode(m proxy.Mode) error { return p.Path.SetMode(netfilter.Mode(m)) }

// bridgeOf lists for the proxy what the path's bridge has learned.
func bridgeOf(path platform.Path) func() ([]proxy.BridgeEntry, error) {
	p, ok := path.(hostPath)
	if !ok {
		return nil
	}
	return func() ([]proxy.BridgeEntry, error) {
		learned, err := p.Learned()
		entries := make([]proxy.BridgeEntry, len(learned))
		for i, l := range learned {
			entries[i] = proxy.BridgeEntry(l)
		}
		return entries, err
	}
}

// OpenPath makes or adopts the devices between guest and bridge.
func (h *Host) OpenPath(p *config.Pair) (platform.Path, error) {
	return openPath(h.pathConfig(p))
}

// WatchNetwork calls changed after each change of the host's network devices and their filters.
func (h *Host) WatchNetwork(changed func()) (stop func(), err error) { return netfilter.Watch(changed) }

func openPath(c netfilter.Config) (platform.Path, error) {
	path, err := netfilter.Open(c)
	if err != nil {
		return nil, err
	}
	return hostPath{path}, nil
}

// pathConfig is what a pair's configuration asks of its guest's path.
func (h *Host) pathConfig(p *config.Pair) netfilter.Config {
	c := netfilter.Config{
		Bridge: p.Network.Bridge, Tap: p.Network.Tap, Uplink: p.Network.Uplink, MTU: min(p.Network.MTU, config.MaxMTU), Isolated: p.Network.Isolated,
		Owner: p.Name, Dir: filepath.Join(h.runDir, "netfilter"),
	}
	for _, v := range p.Network.VLAN {
		c.VLANs = append(c.VLANs, netfilter.VLAN(v))
	}
	return c
}

// hostDataPath gives the proxy the coordinator's type of link.
type hostDataPath struct {
	*proxy.Proxy
	conns *connections
}

type hostLink struct{ *proxy.Link }

func (l hostLink) PeerName() string { return l.Peer }

func (d hostDataPath) StartPrimary(ctx context.Context, l platform.NetLink, s proxy.Session) error {
	return d.Proxy.StartPrimary(ctx, l.(hostLink).Link, s)
}

func (d hostDataPath) StartSecondary(ctx context.Context, l platform.NetLink, s proxy.Session) error {
	go func() { // now, so that no takeover waits for it
		if err := hostnet.ForgetSequences(); err != nil {
			fallback.StaleConnections.ReportFor(context.WithoutCancel(ctx), 24*time.Hour, err.Error())
		}
	}()
	return d.Proxy.StartSecondary(ctx, l.(hostLink).Link, s)
}

// OpenDataPath starts the data path.
func (h *Host) OpenDataPath(p *config.Pair, path platform.Path, log zerolog.Logger, events func(proxy.Event)) (platform.DataPath, error) {
	conns := &connections{dir: platform.VMDir(h.runDir, p.Name), card: p.Network.Number, log: log}
	px, err := proxy.Open(proxy.Options{
		SaveAdjusted: conns.save,
		Pair:         p.Name, Tap: p.Network.Tap, Uplink: p.Network.Uplink, MAC: p.Network.HardwareAddr(), Path: path,
		HoldMin: p.Hold.Min.D(), HoldMax: p.Hold.Max.D(), Log: log, Events: events,
		Tolerances: p.Compared(), Context: report.CheckedContext, Bridge: bridgeOf(path),
	})
	if err != nil {
		return nil, err
	}
	return hostDataPath{px, conns}, nil
}

// Link secures a connection of class net.
func (h *Host) Link(ctx context.Context, raw net.Conn, conf *tls.Config, server bool, hello proxy.Hello, check func(proxy.Hello) error) (platform.NetLink, error) {
	l, err := proxy.Handshake(ctx, raw, conf, server, hello, check)
	if err != nil {
		return nil, err
	}
	return hostLink{l}, nil
}

// LaunchVM launches a VM.
func (h *Host) LaunchVM(ctx context.Context, p *config.Pair, dir string, incoming bool) (platform.VM, error) {
	accel, err := h.accel.of(ctx, &p.VM)
	if err != nil {
		return nil, err
	}
	cfg, err := guest.Prepare(p, dir, h.stateDir, accel)
	if err != nil {
		return nil, err
	}
	cfg.Loads = p.VM.State != ""
	cfg.SameCPU = incoming || cfg.Loads
	cfg.Private = slices.DeleteFunc(h.listPrivateFiles(), func(path string) bool {
		return slices.ContainsFunc(p.Disks, func(d config.Disk) bool { return d.Path == path })
	})
	layout := guest.Disks(p, h.stateDir)
	layout.Private, cfg.Backing = cfg.Private, layout.Backing
	disks, err := guest.PrepareDisks(ctx, layout, incoming)
	if err != nil {
		return nil, err
	}
	cfg.Args = append(disks, cfg.Args...)
	if layout.Replicates() { // a backup's file is made there while QEMU runs
		if err := os.MkdirAll(layout.Dir, 0o700); err != nil {
			return nil, fmt.Errorf("make directory of overlays: %w", err)
		}
		cfg.Later = []string{layout.Dir}
	}
	vm, err := qmp.Launch(ctx, cfg, incoming)
	if err == nil && cfg.Loads {
		err = loadState(ctx, vm, p.VM.State)
	}
	if err != nil {
		return nil, err
	}
	// It has inherited ours. Whoever may raise a priority may lower it.
	_ = setNice(vm.PID(), 0)
	return newHostVM(ctx, vm), nil
}

// loadState has the guest of a new VM go on with the memory in a file, or ends the VM.
func loadState(ctx context.Context, vm *qmp.VM, path string) error {
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		err = vm.LoadState(ctx, f)
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, qmp.ErrVMDied) {
		err = fmt.Errorf("the file %s is damaged: %w; the disks of the snapshot are not affected, and colod snapshot rollback --boot uses only them", path, err)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), platform.StepTimeout)
	defer cancel()
	if kerr := vm.Kill(ctx); kerr != nil {
		return errors.Join(err, kerr)
	}
	return errors.Join(err, vm.Remove(), vm.Close())
}

// hostVM is a VM whose threads have the priorities of a guest, and whose events come as a plain channel.
type hostVM struct {
	*qmp.VM
	threads *guestThreads
}

func newHostVM(ctx context.Context, vm *qmp.VM) hostVM {
	tctx, cancel := context.WithTimeout(ctx, platform.CheckTimeout)
	defer cancel()
	_ = vm.TellMigrations(tctx) // what refuses was asked when it was launched
	return hostVM{vm, newGuestThreads(vm)}
}

func (v hostVM) Events() (<-chan qmp.Event, func()) {
	sub := v.Subscribe(4096)
	return sub.C, sub.Close
}

// LostHeartbeat lets the VM go on alone. Its guest stands still meanwhile, so
// that nothing else on the host is more urgent.
func (v hostVM) LostHeartbeat(ctx context.Context) (time.Time, error) {
	defer urge(v.PID())()
	return v.VM.LostHeartbeat(ctx)
}

// StartColo copies the guest without taking the processor from it. The checkpoints that follow have precedence.
func (v hostVM) StartColo(ctx context.Context, sock string) (time.Time, error) {
	v.threads.copying.Store(true)
	resumed, err := v.VM.StartColo(ctx, sock)
	v.threads.copying.Store(false)
	ctx, cancel := context.WithTimeout(ctx, platform.AskTimeout)
	defer cancel()
	v.threads.tend(ctx)
	return resumed, err
}

// Disown lets the VM run on as any other.
func (v hostVM) Disown() error {
	if err := v.VM.Disown(); err != nil {
		return err // it is still ours
	}
	v.threads.leave()
	return nil
}

// MarkExpendable makes the VM the first choice of the OOM killer, or takes that back.
func (v hostVM) MarkExpendable(on bool) error {
	if on {
		return priority.MarkExpendable(v.PID())
	}
	return priority.UnmarkExpendable(v.PID())
}

// Unanswered is how many commands the monitor has not answered yet.
func (v hostVM) Unanswered() int { return v.Monitor().Unanswered() }

// Tend gives threads that the VM has made meanwhile their priorities.
func (v hostVM) Tend(ctx context.Context) { v.threads.tend(ctx) }

// AdoptVM takes over a running VM.
func (h *Host) AdoptVM(ctx context.Context, dir string) (platform.VM, error) {
	vm, err := qmp.Adopt(ctx, dir)
	if err != nil {
		return nil, err
	}
	return newHostVM(ctx, vm), nil
}

// EndStale ends a VM that cannot be adopted.
func (h *Host) EndStale(ctx context.Context, dir string) error { return qmp.EndStale(ctx, dir) }

// PrimaryRelay carries the state from the primary's QEMU.
func (h *Host) PrimaryRelay(sock string, dial func(context.Context) (net.Conn, error), opt relay.Options) (platform.Relay, error) {
	r, err := relay.NewPrimary(sock, dial, opt)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// SecondaryRelay carries the state to the secondary's QEMU.
func (h *Host) SecondaryRelay(ctx context.Context, conn net.Conn, sock string, opt relay.Options) (platform.Relay, error) {
	r, err := relay.NewSecondary(ctx, conn, sock, opt)
	if err != nil {
		return nil, err
	}
	return r, nil
}

var (
	_ platform.Platform = (*Host)(nil)
	_ platform.VM       = hostVM{}
)

func (h *Host) String() string { return fmt.Sprintf("host with run directory %s", h.runDir) }
