// Package trial is the daemon's half of colod trial. A trial tests a site with a temporary VM on
// two hosts, which is removed when nobody asks about it any more. A full trial also gives the VM a
// disk, moves the VM, and imitates the loss of its host.
//
// This file creates and removes that VM. peer.go has the requests between the two hosts, and
// steps.go the steps of a full trial.
package trial

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/config/policy"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/coordinator/witness/registry"
	"colod/internal/certs"
	"colod/internal/sys/procstat"
	"colod/internal/util/bounded"
	"colod/internal/util/statefile"
	"colod/qmp"
)

// Memory is the memory of a trial's VM in bytes, without any extra memory that is requested.
const Memory = 256 << 20

// lease is how long a trial's VM keeps running after the last request about it. Nothing else keeps
// the VM, so it is also removed when the command that began the trial, or one of the hosts, has
// died.
const lease = time.Minute

const (
	prefix   = "colod-trial-" // of the VM's name, which is never used twice
	tapName  = "colodtry"
	diskSize = 16 << 20
	maxSMP   = 4
	kind     = "colod-trial-1" // format of the file that stores the VM's description
	// maxFile limits the size of the VM's kernel and of its initrd, in bytes.
	maxFile = 1 << 30
)

// Is reports whether a VM's name is that of a trial. Only the two hosts that the trial names take
// part in it.
func Is(vm string) bool { return strings.HasPrefix(vm, prefix) }

// vm describes the VM of a trial. Both hosts store it in a file before they create anything for
// the VM, and keep the file until everything is removed.
type vm struct {
	Name string `json:"pair"`
	With string `json:"with"` // the other host
	// Config is in the format of config.EncodePair. Each host chooses devices, files and QEMU
	// itself.
	Config json.RawMessage `json:"config"`
	Bridge string          `json:"bridge"` // "": the bridge of the host's own VMs
	MAC    string          `json:"mac"`
	IPv4   string          `json:"ipv4"`
	IPv6   string          `json:"ipv6"`
	// Routed says that the operator gave the IPv4 address, for clients to use.
	Routed bool   `json:"routed"`
	Full   bool   `json:"full,omitempty"` // see api.TrialRequest
	Boot   string `json:"boot"`           // the host's boot ID when it wrote the file
}

// Options are what a trial needs from the daemon.
type Options struct {
	Config   *config.Config
	Version  string
	Log      zerolog.Logger
	Identity *certs.Identity
	Witness  witness.Witness

	// VMs returns the host's own VMs, which a reload may change.
	VMs func() []config.Pair
	// Self returns this host's entry for a VM's list of hosts.
	Self func() config.PairNode
	// Partner returns the other host: the named one, or else the only one that is connected.
	Partner func(name string) (config.PairNode, error)
	// GivesScreen reports whether another host gives its copy of the trial's VM a screen.
	GivesScreen func(host string) bool
	// Wait is how long it may take until Partner knows a host.
	Wait   time.Duration
	Dial   func(ctx context.Context, to string) (net.Conn, error)
	Accept func(context.Context, net.Conn) (conn *tls.Conn, from string, err error)
	// Open starts the driver of a VM.
	Open func(*config.Pair) error
	// Discard ends a VM's driver, and removes all that the host stores for the VM.
	Discard func(vm string) error
	// Meet reports to a VM's driver that the other host is up, if it is.
	Meet func(vm, host string)
	// QEMU returns a VM's QEMU on this host, or nil, and whether it is the primary.
	QEMU func(vm string) (qemu *platform.Running, primary bool)
	// Here returns the state of this host and of the VM on it.
	Here func(vm, with string) *api.TrialNode

	// Processors, Ask and Lose are for a full trial. Processors returns how many processors both
	// hosts have; 0 if the other host is not connected.
	Processors func(with string) int
	Ask        func(ctx context.Context, name string, op pair.Op) error
	// Lose reports to a VM's driver that the other host is lost.
	Lose func(name, host string)
}

// Trials is this host's part in trials. It takes part in one trial at a time.
type Trials struct {
	Options
	changing sync.Mutex         // held while the VM is created or removed
	vm       atomic.Pointer[vm] // nil: none
	until    atomic.Int64       // when the lease ends, in ns since 1970
	silent   atomic.Bool        // see fallSilent
	client   atomic.Pointer[echoClient]
}

func New(o Options) *Trials { return &Trials{Options: o} }

func (n *Trials) renew() { n.until.Store(time.Now().Add(lease).UnixNano()) }

func (n *Trials) over(now time.Time) bool { return now.UnixNano() > n.until.Load() }

// renewWhileReading returns a reader that renews the lease at each read, because the transfer of
// the files may take long.
func (n *Trials) renewWhileReading(r io.Reader) io.Reader { return renewing{r, n} }

type renewing struct {
	io.Reader
	n *Trials
}

func (r renewing) Read(b []byte) (int, error) {
	r.n.renew()
	return r.Reader.Read(b)
}

var (
	errRuns  = errors.New("a trial is under way on this host already; colod trial --remove ends it")
	errNone  = errors.New("there is no trial on this host")
	ErrAlone = errors.New("is not connected to any other host; colod must run on both, and a VM in colod.yaml must list both, or both must have the key spare (colod host list shows the known hosts)")
)

func (n *Trials) file(name string) string { return filepath.Join(n.Config.StateDir, "trial", name) }

// diskPath returns the path of the VM's image, which has a directory of its own on the storage of
// the host's other images.
func (n *Trials) diskPath() string {
	if n.Config.StateDir == "/var/lib/colod" {
		return "/var/lib/colod-images/.colod-trial/disk.raw"
	}
	return n.file("images/disk.raw")
}

// Begin creates the VM of a trial on this host and on another one. files has the VM's kernel,
// followed by its initrd.
func (n *Trials) Begin(ctx context.Context, req api.TrialRequest, files io.Reader) (*api.Trial, error) {
	g, err := n.describe(ctx, req)
	if err != nil {
		return nil, err
	}
	begun := func() error {
		if err := n.storeFiles(g, req.Kernel, req.Initrd, files); err != nil {
			return err
		}
		if g.Full { // the other host gets a copy of this disk
			if err := os.WriteFile(n.diskPath(), make([]byte, diskSize), 0o600); err != nil {
				return fmt.Errorf("host %s cannot make the VM's disk: %w", n.Config.Node, err)
			}
		}
		if err := n.offer(ctx, g); err != nil {
			return err
		}
		if err := n.open(g); err != nil { // last, because this host starts the VM
			return err
		}
		_, err := n.ask(ctx, g.With, question{Do: doMeet, VM: &vm{Name: g.Name}})
		return err
	}
	if !n.changing.TryLock() {
		return nil, errRuns
	}
	if n.vm.Load() != nil {
		n.changing.Unlock()
		return nil, errRuns
	}
	err = begun()
	n.changing.Unlock()
	if err != nil {
		return nil, errors.Join(err, n.End(context.WithoutCancel(ctx)))
	}
	n.Log.Info().Str("pair", g.Name).Str("with", g.With).Msg("a trial begins")
	return n.Look(ctx, api.TrialLook{})
}

// describe makes the description of a VM for this host and another one. Its machine and the
// settings of its protection are those of this host's first VM.
func (n *Trials) describe(ctx context.Context, req api.TrialRequest) (*vm, error) {
	var other config.PairNode
	var err error
	_ = bounded.PollFor(ctx, n.Wait, 200*time.Millisecond, func() (bool, error) {
		other, err = n.Partner(req.With)
		return !errors.Is(err, ErrAlone), nil
	})
	if err != nil {
		return nil, err
	}
	with := other.Name
	var id [3]byte
	rand.Read(id[:]) // never fails (Go 1.24)
	g := &vm{
		Name: prefix + hex.EncodeToString(id[:]), With: with, Bridge: req.Bridge,
		MAC: fmt.Sprintf("52:54:00:%02x:%02x:%02x", id[0], id[1], id[2]),
		// The range of RFC 3927, without its first and last 256 addresses.
		IPv4: fmt.Sprintf("169.254.%d.%d", 1+id[1]%254, id[2]),
		IPv6: fmt.Sprintf("fe80::5054:ff:fe%02x:%02x%02x", id[0], id[1], id[2]),
	}
	prefix := "/16"
	if req.Address != "" {
		p, err := netip.ParsePrefix(req.Address)
		if err != nil || !p.Addr().Is4() {
			return nil, fmt.Errorf("address %q is not an IPv4 address with the length of its prefix, such as 192.0.2.50/24", req.Address)
		}
		g.IPv4, prefix, g.Routed = p.Addr().String(), fmt.Sprintf("/%d", p.Bits()), true
	}
	var seed [32]byte
	rand.Read(seed[:])
	list := []any{}
	for _, p := range []config.PairNode{n.Self(), other} {
		list = append(list, map[string]any{"name": p.Name, "address": p.Address, "paths": append([]string{}, p.Paths...)})
	}
	memory := config.Size(Memory + req.ExtraMemory>>20<<20)
	vm := map[string]any{"memory": memory, "kernel": "/kernel", "append": strings.Join([]string{
		"console=ttyS0 quiet loglevel=4 nokaslr panic=-1 tsc=reliable no_timer_check mitigations=off audit=0 selinux=0 apparmor=0 nowatchdog ipv6.autoconf=0 net.ifnames=0",
		"rootfstype=ramfs", "colod.ip4=" + g.IPv4 + prefix, "colod.ip6=" + g.IPv6 + "/64", "colod.seed=" + hex.EncodeToString(seed[:]),
	}, " ")}
	if g.Full = req.Full; g.Full {
		vm["smp"], vm["append"] = min(max(n.Processors(with), 2), maxSMP), fmt.Sprint(vm["append"], " colod.blocks=1")
	}
	entry := map[string]any{"name": g.Name, "nodes": list, "vm": vm, "network": map[string]any{"bridge": "br0", "tap": tapName, "mac": g.MAC}}
	if own := n.findModel(); own != nil {
		vm["machine"], vm["cpu"], vm["accel"] = own.VM.Machine, qmp.WithoutHyperV(own.VM.CPU), own.VM.Accel
		entry["hold"] = map[string]any{"min": own.Hold.Min, "max": own.Hold.Max}
		entry["state"] = map[string]any{"encryption": own.State.Encryption, "transport": own.State.Transport}
	}
	if n.GivesScreen(with) {
		vm["screen"], vm["args"] = true, []string{"-device", n.chooseDisplay(ctx)}
	}
	g.Config, err = json.Marshal(entry)
	return g, err
}

// chooseDisplay returns the display that a new VM would get.
func (n *Trials) chooseDisplay(ctx context.Context) string {
	vm := config.VM{QEMU: cmp.Or(n.Config.Spare.QEMU, "qemu-system-x86_64")}
	if own := n.findModel(); own != nil {
		vm = own.VM
	}
	abilities, err := qmp.FindAbilities(ctx, vm.QEMU, qmp.TCG)
	if err != nil { // the launch will say what is wrong with this QEMU
		return qmp.BochsDisplay
	}
	return qmp.ChooseDisplay(vm.Machine, abilities.Machines)
}

// decodeConfig returns the configuration with which this host runs the trial's VM. The description
// may come from another host, so it decides neither which program runs here nor which files that
// program reads.
func (n *Trials) decodeConfig(g *vm) (*config.Pair, error) {
	p, err := config.DecodePair("VM of the trial", g.Config, n.bridge(g), tapName)
	if err != nil {
		return nil, err
	}
	with := p.Peers(n.Config.Node)
	if !Is(p.Name) || p.Name != g.Name || len(p.Nodes) != 2 || len(with) != 1 || with[0] != g.With {
		return nil, fmt.Errorf("VM %q of hosts %s is not the VM of a trial of %s and %s", p.Name, strings.Join(with, ", "), n.Config.Node, g.With)
	}
	// Only these values need the check, because all other text is replaced below.
	given := policy.Values{"vm.machine": p.VM.Machine, "vm.cpu": p.VM.CPU}
	if err := policy.Check[policy.Entry](n.Config, policy.Description, given, policy.Values{}, nil).Err(); err != nil {
		return nil, err
	}
	vm := config.VM{
		QEMU: "qemu-system-x86_64", Allocator: "auto", Kernel: n.file("kernel"), Initrd: n.file("initrd"),
		Accel: p.VM.Accel, Machine: p.VM.Machine, CPU: p.VM.CPU, SMP: min(p.VM.SMP, maxSMP), DiskBus: "virtio", Memory: p.VM.Memory, Append: p.VM.Append,
		Screen: p.VM.Screen,
	}
	for _, display := range []string{qmp.BochsDisplay, qmp.RAMDisplay} {
		if args := []string{"-device", display}; slices.Equal(p.VM.Args, args) {
			vm.Args = args
		}
	}
	if own := n.findModel(); own != nil {
		vm.QEMU, vm.Env, vm.Allocator = own.VM.QEMU, own.VM.Env, own.VM.Allocator
	} else { // as after colod setup: the host runs other hosts' VMs like this
		vm.QEMU, vm.Env = cmp.Or(n.Config.Spare.QEMU, vm.QEMU), n.Config.Spare.Env
	}
	p.VM, p.Disks, p.Tolerances, p.AutoProtect = vm, nil, nil, !g.Full
	if g.Full {
		p.Disks = []config.Disk{{Path: n.diskPath(), Format: "raw", Size: diskSize, Kind: "replicated", Zeros: "keep"}}
	}
	p.Fencing = config.Fencing{} // the death of a trial's QEMU is no reason to turn a host off
	return p, nil
}

// findModel returns the host's first VM, whose settings the VM of a trial gets; nil if the host has
// none.
func (n *Trials) findModel() *config.Pair {
	vms := n.VMs()
	if len(vms) == 0 {
		return nil
	}
	return &vms[0]
}

func (n *Trials) bridge(g *vm) string {
	switch own := n.findModel(); {
	case g.Bridge != "":
		return g.Bridge
	case own != nil:
		return own.Network.Bridge
	case n.Config.Spare.Bridge != "":
		return n.Config.Spare.Bridge
	}
	return "br0"
}

// storeFiles stores the VM's description, kernel and initrd on this host. The caller holds
// n.changing.
func (n *Trials) storeFiles(g *vm, kernel, initrd int64, files io.Reader) error {
	if _, err := findLinkLocal(n.bridge(g)); !g.Routed && errors.Is(err, errNoIPv6) {
		return fmt.Errorf("host %s: %w; give the VM a free IPv4 address of the hosts' network instead, such as --address 192.0.2.50/24", n.Config.Node, err)
	}
	n.vm.Store(g)
	n.renew()
	own := *g
	own.Boot, _ = procstat.Boot()
	if err := statefile.Write(n.file("guest"), kind, own); err != nil {
		return n.explainStorage(err, kernel+initrd)
	}
	for _, f := range []struct {
		name string
		size int64
	}{{"kernel", kernel}, {"initrd", initrd}} {
		if f.size <= 0 || f.size > maxFile {
			return fmt.Errorf("the VM's %s has %d bytes; 1 to %d are possible", f.name, f.size, maxFile)
		}
		if err := writeFile(n.file(f.name), n.renewWhileReading(io.LimitReader(files, f.size)), f.size); err != nil {
			return n.explainStorage(err, kernel+initrd)
		}
	}
	_, err := n.decodeConfig(g)
	if err == nil && g.Full {
		err = os.MkdirAll(filepath.Dir(n.diskPath()), 0o700)
	}
	return err
}

// explainStorage returns an error that says why the VM's files cannot be stored.
func (n *Trials) explainStorage(err error, size int64) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return fmt.Errorf("the state directory of host %s is full: free at least %d MB in %s there (%w)", n.Config.Node, size/1e6+1, n.Config.StateDir, err)
	}
	return fmt.Errorf("host %s cannot store the VM's files: %w", n.Config.Node, err)
}

func writeFile(path string, from io.Reader, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	got, err := io.Copy(f, from)
	if err == nil && got != size {
		err = fmt.Errorf("%d of %d bytes came", got, size)
	}
	return errors.Join(err, f.Close())
}

// open starts the driver of the trial's VM. The caller holds n.changing.
func (n *Trials) open(g *vm) error {
	p, err := n.decodeConfig(g)
	if err != nil {
		return err
	}
	if err := n.Open(p); err != nil {
		return fmt.Errorf("host %s: %w", n.Config.Node, err)
	}
	n.Meet(p.Name, g.With)
	return nil
}

// End removes the trial's VM from both hosts. It is no error if there is no trial.
func (n *Trials) End(ctx context.Context) error {
	g := n.vm.Load()
	if g == nil {
		return nil
	}
	_, err := n.ask(ctx, g.With, question{Do: doEnd, VM: &vm{Name: g.Name}})
	if err != nil {
		err = fmt.Errorf("host %s removes its part of the trial automatically, within two minutes of its next start at the latest: %w", g.With, err)
	}
	return errors.Join(err, n.drop(g.Name, true))
}

// Expire removes the trial's VM if its lease has ended by now.
func (n *Trials) Expire(now time.Time) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	g := n.vm.Load()
	if g == nil || !n.over(now) {
		return nil
	}
	n.Log.Warn().Str("pair", g.Name).Msg("the trial's VM is no longer in use, so it is removed")
	return n.remove(g.Name, true)
}

// drop removes the trial's VM from this host. last says that the other host has nothing of it any
// more, so that its records at the witness are removed too.
func (n *Trials) drop(vm string, last bool) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	if g := n.vm.Load(); g == nil || g.Name != vm {
		return nil
	}
	return n.remove(vm, last)
}

// remove does the work of drop. The caller holds n.changing.
func (n *Trials) remove(vm string, last bool) error {
	if c := n.client.Swap(nil); c != nil {
		c.stop()
	}
	err := errors.Join(n.Discard(vm), os.RemoveAll(filepath.Dir(n.diskPath())))
	// after a crash of the host, no driver removes these
	if Is(vm) && vm == filepath.Base(vm) {
		for _, dir := range []string{"disks", "pairs", "reports"} {
			err = errors.Join(err, os.RemoveAll(filepath.Join(n.Config.StateDir, dir, vm)))
		}
		// Rmdir removes the directory only if it is empty, and never a link.
		_ = unix.Rmdir(filepath.Join(n.Config.StateDir, "disks"))
	}
	if last {
		err = errors.Join(err, n.forget(vm))
	}
	if err != nil {
		n.until.Store(time.Now().Add(lease / 2).UnixNano())
		return fmt.Errorf("host %s has not removed all of the trial: %w", n.Config.Node, err)
	}
	if err := os.RemoveAll(n.file("")); err != nil {
		return err
	}
	n.vm.Store(nil)
	n.Log.Info().Str("pair", vm).Msg("the trial is over: its VM and its files are removed")
	return nil
}

// forget removes what the witness stores about the trial's VM.
func (n *Trials) forget(vm string) error {
	ctx, cancel := context.WithTimeout(context.Background(), n.Config.Arbiter.Limit())
	defer cancel()
	err := n.Witness.Remove(ctx, vm)
	if r, ok := n.Witness.(registry.Registry); ok {
		err = errors.Join(err, r.ForgetVM(ctx, vm))
	}
	return err
}

// Resume continues, for one lease, a trial in which this host took part when colod ended, because a
// trial may restart colod. If the host has rebooted since, the lease counts as ended, and the
// remains of the trial are removed.
func (n *Trials) Resume() {
	g := &vm{}
	err := statefile.Read(n.file("guest"), kind, g)
	if errors.Is(err, fs.ErrNotExist) {
		err = os.RemoveAll(n.file(""))
		if err == nil {
			return
		}
	}
	if err == nil {
		n.vm.Store(g)
		if boot, _ := procstat.Boot(); boot != g.Boot {
			return // the lease has ended
		}
		n.renew()
		err = n.open(g)
	}
	if err != nil {
		n.Log.Error().Err(err).Msg("what is left of a trial cannot be taken up; colod trial --remove tries to remove it")
	}
}

// Keep removes the VM of a trial whose lease has ended. It runs until ctx ends.
func (n *Trials) Keep(ctx context.Context) {
	t := time.NewTicker(lease / 12)
	defer t.Stop()
	for {
		if err := n.Expire(time.Now()); err != nil {
			n.Log.Error().Err(err).Msg("the trial is not removed; it is tried again")
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}
