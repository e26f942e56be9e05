// Package host implements the interfaces of package platform on a real host, with QEMU (package
// qmp), the data path (package proxy) and the network devices (package netfilter).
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

	"colod/compare/report"
	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/witness/registry"
	"colod/internal/fallback"
	"colod/internal/sys/hostnet"
	"colod/internal/sys/priority"
	"colod/netfilter"
	"colod/proxy"
	"colod/qmp"
	"colod/qmp/relay"
)

// A path in this file is a VM's network path: the devices and filters between its tap and its
// bridge. The data path handles the VM's frames on that path. A relay carries the VM's memory and
// checkpoints between the two QEMUs.

// Host is the Platform of a real host.
type Host struct {
	runDir   string
	stateDir string
	private  struct { // files to which no VM's image may refer
		sync.Mutex
		paths []string
	}
	accel *accelChoice
	known struct {
		sync.Mutex
		basis basis
		facts registry.Node
	}
}

// NewHost returns the platform of the host with this configuration.
func NewHost(cfg *config.Config) *Host {
	h := &Host{runDir: cfg.RunDir, stateDir: cfg.StateDir, accel: newAccelChoice(cfg.RunDir)}
	h.AddPrivateFiles(cfg)
	proxy.PaceARPs()
	return h
}

// AddPrivateFiles denies the files of a configuration, such as its VMs' disks, to other VMs that
// are launched later.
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

// privateFiles returns colod's own files and the disks of all VMs. They need protection because
// anyone who breaks out of a VM can make its image refer to any file.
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

// bridgeOf returns a function with which the proxy lists the addresses that the path's bridge has
// learned.
func bridgeOf(path platform.Path) func() ([]proxy.BridgeEntry, error) {
	return func() ([]proxy.BridgeEntry, error) {
		learned, err := path.Learned()
		entries := make([]proxy.BridgeEntry, len(learned))
		for i, l := range learned {
			entries[i] = proxy.BridgeEntry(l)
		}
		return entries, err
	}
}

// OpenPath creates or adopts the network devices between the VM and its bridge.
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
	return path, nil
}

// pathConfig translates a VM's configuration into that of its network path.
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

func (l hostLink) PeerName() string       { return l.Peer }
func (l hostLink) ProxyLink() *proxy.Link { return l.Link }

func (d hostDataPath) StartPrimary(ctx context.Context, l platform.NetLink, s proxy.Session) error {
	return d.Proxy.StartPrimary(ctx, l.ProxyLink(), s)
}

// StartSecondary also prepares the host's connection tracking for a takeover. If the VM has run
// here before, Linux may still remember old sequence numbers of its connections. It would then call
// their packets invalid, and a firewall may drop them. ForgetSequences ends that check.
func (d hostDataPath) StartSecondary(ctx context.Context, l platform.NetLink, s proxy.Session) error {
	go func() { // done now, so that no takeover has to wait for it
		if err := hostnet.ForgetSequences(); err != nil {
			fallback.StaleConnections.ReportFor(context.WithoutCancel(ctx), 24*time.Hour, err.Error())
		}
	}()
	return d.Proxy.StartSecondary(ctx, l.ProxyLink(), s)
}

// OpenDataPath starts the data path.
func (h *Host) OpenDataPath(p *config.Pair, path platform.Path, log zerolog.Logger, events func(proxy.Event)) (platform.DataPath, error) {
	conns := &connections{dir: platform.VMDir(h.runDir, p.Name), card: p.Network.Number, log: log}
	px, err := proxy.Open(proxy.Options{
		SaveAdjusted: conns.save,
		VM:           p.Name, Tap: p.Network.Tap, Uplink: p.Network.Uplink, MAC: p.Network.HardwareAddr(), Path: path,
		HoldMin: p.Hold.Min.D(), HoldMax: p.Hold.Max.D(), Log: log, Events: events,
		Tolerances: p.Compared(), Context: report.CheckedContext, Bridge: bridgeOf(path),
	})
	if err != nil {
		return nil, err
	}
	return hostDataPath{px, conns}, nil
}

// Link secures a connection of class net, which joins the data paths of two hosts.
func (h *Host) Link(ctx context.Context, raw net.Conn, conf *tls.Config, server bool, hello proxy.Hello, check func(proxy.Hello) error) (platform.NetLink, error) {
	l, err := proxy.Handshake(ctx, raw, conf, server, hello, check)
	if err != nil {
		return nil, err
	}
	return hostLink{l}, nil
}

// LaunchQEMU prepares the VM's files and launches its QEMU, with dir as the run directory. incoming
// is set for a QEMU that receives the VM from another host.
func (h *Host) LaunchQEMU(ctx context.Context, p *config.Pair, dir string, incoming bool) (platform.QEMU, error) {
	accel, err := h.accel.choose(ctx, &p.VM)
	if err != nil {
		return nil, err
	}
	cfg, err := machine.Prepare(p, dir, h.stateDir, accel)
	if err != nil {
		return nil, err
	}
	// p.VM.State names a file with saved memory, from which the VM resumes. A QEMU that
	// continues a VM, from that file or from another host, must get exactly the same CPU.
	cfg.Loads = p.VM.State != ""
	cfg.SameCPU = incoming || cfg.Loads
	// QEMU is denied all private files except this VM's own disks.
	cfg.Private = slices.DeleteFunc(h.listPrivateFiles(), func(path string) bool {
		return slices.ContainsFunc(p.Disks, func(d config.Disk) bool { return d.Path == path })
	})
	layout := machine.Disks(p, h.stateDir)
	layout.Private, cfg.Backing = cfg.Private, layout.Backing
	disks, err := machine.PrepareDisks(ctx, layout, incoming)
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
	qemu, err := qmp.Launch(ctx, cfg, incoming)
	if err == nil && cfg.Loads {
		err = loadState(ctx, qemu, p.VM.State)
	}
	if err != nil {
		return nil, err
	}
	// QEMU has inherited colod's raised priority. A process that may raise a priority may also
	// lower it.
	_ = setNice(qemu.PID(), 0)
	return newHostQEMU(ctx, qemu), nil
}

// loadState lets a new QEMU resume the VM from the memory saved in a file. If that fails, it ends
// the QEMU.
func loadState(ctx context.Context, qemu *qmp.QEMU, path string) error {
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		err = qemu.LoadState(ctx, f)
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, qmp.ErrQEMUDied) {
		err = fmt.Errorf("the file %s is damaged: %w; the disks of the snapshot are not affected, and colod snapshot rollback --boot uses only them", path, err)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), platform.StepTimeout)
	defer cancel()
	if kerr := qemu.Kill(ctx); kerr != nil {
		return errors.Join(err, kerr)
	}
	return errors.Join(err, qemu.Remove(), qemu.Close())
}

// hostQEMU is a real QEMU process that implements platform.QEMU. It manages the priorities of QEMU's
// threads, and delivers QEMU's events on a plain channel.
type hostQEMU struct {
	*qmp.QEMU
	threads *qemuThreads
}

func newHostQEMU(ctx context.Context, qemu *qmp.QEMU) hostQEMU {
	tctx, cancel := context.WithTimeout(ctx, platform.CheckTimeout)
	defer cancel()
	// Ask for MIGRATION events, which show when another program migrates the VM. A QEMU that is
	// being copied refuses this, but it was already asked at its launch.
	_ = qemu.TellMigrations(tctx)
	return hostQEMU{qemu, newQEMUThreads(qemu)}
}

func (v hostQEMU) Events() (<-chan qmp.Event, func()) {
	sub := v.Subscribe(4096)
	return sub.C, sub.Close
}

// LostHeartbeat lets QEMU continue without the other copy. The VM is paused meanwhile, so QEMU gets
// a raised priority for that time.
func (v hostQEMU) LostHeartbeat(ctx context.Context) (time.Time, error) {
	defer boostPriority(v.PID())()
	return v.QEMU.LostHeartbeat(ctx)
}

// StartColo makes the first copy of the VM, without taking processor time from the VM. The
// checkpoints that follow get precedence.
func (v hostQEMU) StartColo(ctx context.Context, sock string) (time.Time, error) {
	v.threads.copying.Store(true)
	resumed, err := v.QEMU.StartColo(ctx, sock)
	v.threads.copying.Store(false)
	ctx, cancel := context.WithTimeout(ctx, platform.AskTimeout)
	defer cancel()
	v.threads.tend(ctx)
	return resumed, err
}

// Disown gives QEMU up, and lets it keep running with ordinary priorities.
func (v hostQEMU) Disown() error {
	if err := v.QEMU.Disown(); err != nil {
		return err // colod still manages the QEMU
	}
	v.threads.leave()
	return nil
}

// MarkExpendable makes QEMU the first choice of the OOM killer, or undoes that.
func (v hostQEMU) MarkExpendable(on bool) error {
	if on {
		return priority.MarkExpendable(v.PID())
	}
	return priority.UnmarkExpendable(v.PID())
}

// Unanswered is how many commands the monitor has not answered yet.
func (v hostQEMU) Unanswered() int { return v.Monitor().Unanswered() }

// Tend sets the priorities of the threads that QEMU has created since the last call.
func (v hostQEMU) Tend(ctx context.Context) { v.threads.tend(ctx) }

// AdoptQEMU connects to the QEMU that already runs in the run directory dir.
func (h *Host) AdoptQEMU(ctx context.Context, dir string) (platform.QEMU, error) {
	qemu, err := qmp.Adopt(ctx, dir)
	if err != nil {
		return nil, err
	}
	return newHostQEMU(ctx, qemu), nil
}

// EndStale ends a QEMU that cannot be adopted.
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
	_ platform.QEMU     = hostQEMU{}
)

func (h *Host) String() string { return fmt.Sprintf("host with run directory %s", h.runDir) }
