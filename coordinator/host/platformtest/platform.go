// Package platformtest is a platform without a kernel and QEMU. Its QEMUs only imitate the monitor,
// and its data paths only keep track of their role. Links and state relays are real. The package
// also makes the certificates, addresses and configurations of hosts that meet on the loopback
// device.
package platformtest

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/host"
	"colod/coordinator/host/platform"
	"colod/coordinator/witness/registry"
	"colod/netfilter"
	"colod/netfilter/firewall"
	"colod/proxy"
	"colod/qmp"
)

// Hosts holds the fake QEMUs of all hosts of a test. They outlive a Platform, as real ones outlive
// a colod that is restarted.
type Hosts struct {
	mu    sync.Mutex
	qemus map[string]*QEMU // by directory
	all   []*QEMU

	accel string // of the QEMUs that are launched; "" if it is not known
}

func NewHosts() *Hosts { return &Hosts{qemus: map[string]*QEMU{}} }

// QEMU returns the QEMU that was launched last in a directory, or nil.
func (h *Hosts) QEMU(dir string) *QEMU {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.qemus[dir]
}

// Emulate makes the QEMUs that are launched from now on run without KVM.
func (h *Hosts) Emulate() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.accel = "tcg"
}

// End ends all QEMUs.
func (h *Hosts) End() {
	h.mu.Lock()
	all := slices.Clone(h.all)
	h.mu.Unlock()
	for _, v := range all {
		v.Die("end of test")
	}
}

// Platform is the platform of one host.
type Platform struct {
	*host.Host
	hosts *Hosts

	mu           sync.Mutex
	launchErr    error
	pathErr      map[string]error // by bridge
	data         []*DataPath
	paths        []string // what was done with the path
	isUplinkGone bool
	facts        registry.Node
	factsTake    time.Duration
}

// PartialFailure is an error for FailLaunches that does not affect every VM.
type PartialFailure interface {
	error
	Spares(*config.Pair) bool
}

// FailLaunches makes each launch of a QEMU fail with err, until it is called with nil. If err is a
// [PartialFailure], the VMs that it spares still start.
func (p *Platform) FailLaunches(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.launchErr = err
}

// FailPaths makes each opening of a path to a bridge fail with err, until it is called with nil.
func (p *Platform) FailPaths(bridge string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pathErr == nil {
		p.pathErr = map[string]error{}
	}
	p.pathErr[bridge] = err
}

// SetFacts changes what the host can run, and how long it takes to find that out. It must be called
// before colod asks for the facts.
func (p *Platform) SetFacts(f registry.Node, takes time.Duration) {
	p.facts, p.factsTake = f, takes
}

// PathCalls returns, in order, the modes that the VM's network path was given, and how it was
// closed.
func (p *Platform) PathCalls() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.paths)
}

// NewPlatform returns the platform of the host with this configuration.
func NewPlatform(cfg *config.Config, hosts *Hosts) *Platform {
	return &Platform{Host: host.NewHost(cfg), hosts: hosts, facts: registry.Node{
		QEMU: "7.2.0", Machines: []string{"pc", "pc-i440fx-7.2"}, Models: []string{"qemu64", "Penryn", "Nehalem", "Westmere"}, Accel: []string{"tcg"},
	}}
}

// DeleteUplink imitates a program that deletes the uplink of the VM's path.
func (p *Platform) DeleteUplink() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isUplinkGone = true
}

// vmDataPath is a network path that notes what is done with it. Its bridge has no firewall, no STP
// and no other ports.
type vmDataPath struct{ p *Platform }

func (f vmDataPath) SetMode(m netfilter.Mode) error {
	f.p.note(m.String())
	return nil
}
func (f vmDataPath) Detach() error { f.p.note("detach"); return nil }
func (f vmDataPath) Remove() error { f.p.note("remove"); return nil }
func (f vmDataPath) Leave() error  { f.p.note("leave"); return nil }

func (f vmDataPath) Join() (bool, error)                   { return true, nil }
func (f vmDataPath) Firewall() ([]firewall.Finding, error) { return nil, nil }
func (f vmDataPath) Learned() ([]netfilter.Learned, error) { return nil, nil }
func (f vmDataPath) Carrier() error                        { return f.Verify() }

// WatchOuterPorts reports a bridge without outer ports.
func (f vmDataPath) WatchOuterPorts(found func([]net.Interface, error)) (func(), error) {
	found(nil, nil)
	return func() {}, nil
}

func (f vmDataPath) OpenInlet(int) (io.WriteCloser, error) {
	return nil, errors.New("the bridge has no such port")
}

func (f vmDataPath) OpenDetour(func(string, uint32) error) (*netfilter.Detour, error) {
	return nil, errors.New("the path has no devices")
}

func (f vmDataPath) Verify() error {
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	if f.p.isUplinkGone {
		return errors.New("the uplink was deleted")
	}
	return nil
}

func (f vmDataPath) Repair() (repairs string, isNewUplink bool, err error) {
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	if !f.p.isUplinkGone {
		return "", false, nil
	}
	f.p.isUplinkGone = false
	return "made the uplink again", true, nil
}

// HandOver notes that the VM keeps its network without colod.
func (f vmDataPath) HandOver() error { f.p.note("hand over"); return nil }

func (p *Platform) note(s string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.paths = append(p.paths, s)
}

func (p *Platform) OpenPath(c *config.Pair) (platform.Path, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return vmDataPath{p}, p.pathErr[c.Network.Bridge]
}

func (p *Platform) OpenDataPath(_ *config.Pair, _ platform.Path, _ zerolog.Logger, events func(proxy.Event)) (platform.DataPath, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := &DataPath{events: events, role: "idle"}
	p.data = append(p.data, d)
	return d, nil
}

// DataPath is the data path that was opened last.
func (p *Platform) DataPath() *DataPath {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.data) == 0 {
		return nil
	}
	return p.data[len(p.data)-1]
}

// DataPaths are all data paths that were opened, in order.
func (p *Platform) DataPaths() []*DataPath {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.data)
}

func (p *Platform) LaunchQEMU(_ context.Context, cfg *config.Pair, dir string, _ bool) (platform.QEMU, error) {
	p.mu.Lock()
	err := p.launchErr
	p.mu.Unlock()
	if some, is := errors.AsType[PartialFailure](err); err != nil && (!is || !some.Spares(cfg)) {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	var state []byte
	if path := cfg.VM.State; path != "" {
		if state, err = os.ReadFile(path); err != nil || len(state) == 0 {
			return nil, errors.Join(errors.New("load the guest's memory: there is none"), err)
		}
	}
	h := p.hosts
	h.mu.Lock()
	defer h.mu.Unlock()
	if old := h.qemus[dir]; old != nil && old.Lives() {
		return nil, qmp.ErrQEMURunning
	}
	port, err := openSerial(dir)
	if err != nil {
		return nil, err
	}
	var view *screen
	if cfg.VM.Screen {
		if view, err = openScreen(dir); err != nil {
			port.close()
			return nil, err
		}
	}
	v := &QEMU{hosts: h, state: string(state), serial: port, screen: view, dir: dir, id: len(h.all), alive: true, tunnels: cfg.VM.Tunnels, traits: cfg.VM.Traits, accel: h.accel, machine: cfg.VM.Machine, memory: int64(cfg.VM.Memory), cpus: cfg.VM.SMP, processor: qmp.Processor{Accel: h.accel, CPU: cfg.VM.CPU}, subs: map[chan qmp.Event]bool{}, died: make(chan struct{})}
	for _, c := range cfg.Cards() {
		v.taps = append(v.taps, c.Tap)
	}
	h.all = append(h.all, v)
	h.qemus[dir] = v
	return v, nil
}

func (p *Platform) AdoptQEMU(_ context.Context, dir string) (platform.QEMU, error) {
	h := p.hosts
	h.mu.Lock()
	defer h.mu.Unlock()
	if v := h.qemus[dir]; v != nil && v.Lives() {
		return v, nil
	}
	return nil, qmp.ErrNoQEMU
}

// ClaimQEMU registers a QEMU that colod has given up in the run directory dir again.
func (p *Platform) ClaimQEMU(_ context.Context, dir string, f qmp.Foreign) (platform.QEMU, error) {
	h := p.hosts
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, v := range h.all {
		if v.Sockets().Monitor == f.Monitor && v.Lives() {
			h.qemus[dir] = v
			return v, nil
		}
	}
	return nil, qmp.ErrNoQEMU
}

// TakePath is OpenPath.
func (p *Platform) TakePath(c *config.Pair) (platform.Path, error) { return p.OpenPath(c) }

func (p *Platform) Facts(context.Context, string) registry.Node {
	time.Sleep(p.factsTake)
	return p.facts
}

func (p *Platform) EndStale(context.Context, string) error { return nil }

var _ platform.Platform = (*Platform)(nil)
