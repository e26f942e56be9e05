// Package trial is a node's part in a trial of the site: a temporary guest on two nodes, which is removed when nobody asks for it any more.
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
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"colod/coordinator/api"
	"colod/coordinator/arbiter"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/coordinator/reach"
	"colod/coordinator/registry"
	"colod/coordinator/statefile"
	"colod/internal/certs"
	"colod/internal/site/policy"
	"colod/internal/sys/procstat"
	"colod/qmp"
)

// lease is how long the guest of a trial runs after somebody has asked for it last. Nothing else keeps it: it goes also when
// the one who began the trial, or a node, has died.
const lease = time.Minute

const (
	prefix   = "colod-trial-" // of the pair's name, which is never used twice
	tapName  = "colodtry"
	memory   = "256M"
	diskSize = 16 << 20
	maxSMP   = 4
	kind     = "colod-trial-1"
	// maxFile bounds the guest's kernel and its initial file system, in bytes.
	maxFile = 1 << 30
)

// Is reports whether a pair is the guest of a trial. No node but the two that the trial names takes part in it.
func Is(pair string) bool { return strings.HasPrefix(pair, prefix) }

// guest describes the guest of a trial. Both nodes keep it in a file, from before anything is made of it until all is removed.
type guest struct {
	Pair   string          `json:"pair"`
	With   string          `json:"with"`   // the other node
	Config json.RawMessage `json:"config"` // as of config.EncodePair; devices, files and QEMU are each node's own
	Bridge string          `json:"bridge"` // "": that of the node's own guests
	MAC    string          `json:"mac"`
	IPv4   string          `json:"ipv4"`
	IPv6   string          `json:"ipv6"`
	Routed bool            `json:"routed"`         // the IPv4 address was given by the operator, for clients to use
	Full   bool            `json:"full,omitempty"` // see api.TrialRequest
	Boot   string          `json:"boot"`           // of the host that has the file
}

// Options are what a trial needs of the node.
type Options struct {
	Config   *config.Config
	Version  string
	Log      zerolog.Logger
	Identity *certs.Identity
	Arbiter  arbiter.Arbiter

	Pairs   func() []config.Pair                       // the node's own, which a reload changes; nil: those of Config
	Self    func() config.PairNode                     // the entry of this node in a pair's list
	Partner func(name string) (config.PairNode, error) // the other node: the named one, or the only one that is connected
	Wait    time.Duration                              // how long it may take until Partner knows one
	Dial    func(ctx context.Context, to string) (net.Conn, error)
	Accept  func(context.Context, net.Conn) (conn *tls.Conn, from string, err error)
	Open    func(*config.Pair) error                               // begins with a pair
	Discard func(pair string) error                                // ends it, and removes all that the node keeps of it
	Meet    func(pair, node string)                                // tells it that the other node is up, if it is
	VM      func(pair string) (vm *platform.Running, primary bool) // that runs here; nil: none
	Here    func(pair, with string) *api.TrialNode                 // says how the node and the pair are

	// These are for a full trial.
	Processors func(with string) int // that both nodes have; 0 if the other one cannot take part
	Ask        func(ctx context.Context, name string, op pair.Op) error
	Lose       func(name, node string) // tells the pair that the other node is lost
}

// Node is a node that can take part in one trial.
type Node struct {
	Options
	changing sync.Mutex            // held while the guest is made or removed
	guest    atomic.Pointer[guest] // nil: none
	until    atomic.Int64          // when the guest is removed, ns since 1970
	silent   atomic.Bool           // see fallSilent
	client   atomic.Pointer[echoClient]
}

func New(o Options) *Node { return &Node{Options: o} }

func (n *Node) renew() { n.until.Store(time.Now().Add(lease).UnixNano()) }

func (n *Node) over(now time.Time) bool { return now.UnixNano() > n.until.Load() }

// while renews the lease as long as something is read: the files may take long on their way.
func (n *Node) while(r io.Reader) io.Reader { return renewing{r, n} }

type renewing struct {
	io.Reader
	n *Node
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

func (n *Node) file(name string) string { return filepath.Join(n.Config.StateDir, "trial", name) }

// diskPath is the guest's image, in a directory of its own. It is on the storage of the host's other images.
func (n *Node) diskPath() string {
	if n.Config.StateDir == "/var/lib/colod" {
		return "/var/lib/colod-images/.colod-trial/disk.raw"
	}
	return n.file("images/disk.raw")
}

// Begin makes the guest of a trial on this node and another one. files are its kernel and its initial file system.
func (n *Node) Begin(ctx context.Context, req api.TrialRequest, files io.Reader) (*api.Trial, error) {
	g, err := n.describe(ctx, req)
	if err != nil {
		return nil, err
	}
	begun := func() error {
		if err := n.take(g, req.Kernel, req.Initrd, files); err != nil {
			return err
		}
		if g.Full { // the other node gets a copy
			if err := os.WriteFile(n.diskPath(), make([]byte, diskSize), 0o600); err != nil {
				return fmt.Errorf("host %s cannot make the VM's disk: %w", n.Config.Node, err)
			}
		}
		if err := n.offer(ctx, g); err != nil {
			return err
		}
		if err := n.open(g); err != nil { // last: this node starts the guest
			return err
		}
		_, err := n.ask(ctx, g.With, question{Do: doMeet, Guest: &guest{Pair: g.Pair}})
		return err
	}
	if !n.changing.TryLock() {
		return nil, errRuns
	}
	if n.guest.Load() != nil {
		n.changing.Unlock()
		return nil, errRuns
	}
	err = begun()
	n.changing.Unlock()
	if err != nil {
		return nil, errors.Join(err, n.End(context.WithoutCancel(ctx)))
	}
	n.Log.Info().Str("pair", g.Pair).Str("with", g.With).Msg("a trial begins")
	return n.Look(ctx, api.TrialLook{})
}

// describe describes a guest for this node and another one. How it is protected, and its machine, are those of the node's own guests.
func (n *Node) describe(ctx context.Context, req api.TrialRequest) (*guest, error) {
	other, err := n.Partner(req.With)
	for end := time.Now().Add(n.Wait); errors.Is(err, ErrAlone) && time.Now().Before(end) && ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		other, err = n.Partner(req.With)
	}
	if err != nil {
		return nil, err
	}
	with := other.Name
	var id [3]byte
	rand.Read(id[:]) // never fails (Go 1.24)
	g := &guest{
		Pair: prefix + hex.EncodeToString(id[:]), With: with, Bridge: req.Bridge,
		MAC:  fmt.Sprintf("52:54:00:%02x:%02x:%02x", id[0], id[1], id[2]),
		IPv4: fmt.Sprintf("169.254.%d.%d", 1+id[1]%254, id[2]), // RFC 3927, without its first and last 256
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
	vm := map[string]any{"memory": memory, "kernel": "/kernel", "append": strings.Join([]string{
		"console=ttyS0 quiet loglevel=4 nokaslr panic=-1 tsc=reliable no_timer_check mitigations=off audit=0 selinux=0 apparmor=0 nowatchdog ipv6.autoconf=0 net.ifnames=0",
		"rootfstype=ramfs", "colod.ip4=" + g.IPv4 + prefix, "colod.ip6=" + g.IPv6 + "/64", "colod.seed=" + hex.EncodeToString(seed[:]),
	}, " ")}
	if g.Full = req.Full && n.Processors != nil && n.Processors(with) > 0; g.Full {
		vm["smp"], vm["append"] = min(max(n.Processors(with), 2), maxSMP), fmt.Sprint(vm["append"], " colod.blocks=1")
	}
	pair := map[string]any{"name": g.Pair, "nodes": list, "vm": vm, "network": map[string]any{"bridge": "br0", "tap": tapName, "mac": g.MAC}}
	if own := n.findModel(); own != nil {
		vm["machine"], vm["cpu"], vm["accel"] = own.VM.Machine, qmp.WithoutHyperV(own.VM.CPU), own.VM.Accel
		pair["hold"] = map[string]any{"min": own.Hold.Min, "max": own.Hold.Max}
		pair["state"] = map[string]any{"encryption": own.State.Encryption, "transport": own.State.Transport}
	}
	g.Config, err = json.Marshal(pair)
	return g, err
}

// pair is the pair as this node runs it. What another node has said of it decides neither which program runs here nor what it reads.
func (n *Node) pair(g *guest) (*config.Pair, error) {
	p, err := config.DecodePair("VM of the trial", g.Config, n.bridge(g), tapName)
	if err != nil {
		return nil, err
	}
	with := p.Peers(n.Config.Node)
	if !Is(p.Name) || p.Name != g.Pair || len(p.Nodes) != 2 || len(with) != 1 || with[0] != g.With {
		return nil, fmt.Errorf("VM %q of hosts %s is not the VM of a trial of %s and %s", p.Name, strings.Join(with, ", "), n.Config.Node, g.With)
	}
	given := policy.Values{"vm.machine": p.VM.Machine, "vm.cpu": p.VM.CPU} // all other text is replaced below
	if err := policy.Check[policy.Entry](n.Config, policy.Description, given, policy.Values{}, nil).Err(); err != nil {
		return nil, err
	}
	vm := config.VM{
		QEMU: "qemu-system-x86_64", Allocator: "auto", Kernel: n.file("kernel"), Initrd: n.file("initrd"),
		Accel: p.VM.Accel, Machine: p.VM.Machine, CPU: p.VM.CPU, SMP: min(p.VM.SMP, maxSMP), DiskBus: "virtio", Memory: p.VM.Memory, Append: p.VM.Append,
	}
	if own := n.findModel(); own != nil {
		vm.QEMU, vm.Env, vm.Allocator = own.VM.QEMU, own.VM.Env, own.VM.Allocator
	} else { // as after colod setup: the host runs other nodes' guests like this
		vm.QEMU, vm.Env = cmp.Or(n.Config.Spare.QEMU, vm.QEMU), n.Config.Spare.Env
	}
	p.VM, p.Disks, p.Tolerances, p.AutoProtect = vm, nil, nil, !g.Full
	if g.Full {
		p.Disks = []config.Disk{{Path: n.diskPath(), Format: "raw", Size: diskSize, Kind: "replicated", Zeros: "keep"}}
	}
	p.Fencing = config.Fencing{} // the death of its VM is no reason to turn a host off
	return p, nil
}

// findModel returns the node's first pair, whose settings the guest of a trial gets; nil if it has none.
func (n *Node) findModel() *config.Pair {
	pairs := n.Config.Pairs
	if n.Pairs != nil {
		pairs = n.Pairs()
	}
	if len(pairs) == 0 {
		return nil
	}
	return &pairs[0]
}

func (n *Node) bridge(g *guest) string {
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

// take stores what the guest needs here. It is called with changing held.
func (n *Node) take(g *guest, kernel, initrd int64, files io.Reader) error {
	if _, err := reach.LinkLocal(n.bridge(g)); !g.Routed && errors.Is(err, reach.ErrNoIPv6) {
		return fmt.Errorf("host %s: %w; give the VM a free IPv4 address of the hosts' network instead, such as --address 192.0.2.50/24", n.Config.Node, err)
	}
	n.guest.Store(g)
	n.renew()
	own := *g
	own.Boot, _ = procstat.Boot()
	if err := statefile.Write(n.file("guest"), kind, own); err != nil {
		return n.storage(err, kernel+initrd)
	}
	for _, f := range []struct {
		name string
		size int64
	}{{"kernel", kernel}, {"initrd", initrd}} {
		if f.size <= 0 || f.size > maxFile {
			return fmt.Errorf("the VM's %s has %d bytes; 1 to %d are possible", f.name, f.size, maxFile)
		}
		if err := writeFile(n.file(f.name), n.while(io.LimitReader(files, f.size)), f.size); err != nil {
			return n.storage(err, kernel+initrd)
		}
	}
	_, err := n.pair(g)
	if err == nil && g.Full {
		err = os.MkdirAll(filepath.Dir(n.diskPath()), 0o700)
	}
	return err
}

// storage explains why the guest's files cannot be stored.
func (n *Node) storage(err error, size int64) error {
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

// open begins with the guest. It is called with changing held.
func (n *Node) open(g *guest) error {
	p, err := n.pair(g)
	if err != nil {
		return err
	}
	if err := n.Open(p); err != nil {
		return fmt.Errorf("host %s: %w", n.Config.Node, err)
	}
	n.Meet(p.Name, g.With)
	return nil
}

// End removes the guest of the trial from both nodes; none is no error.
func (n *Node) End(ctx context.Context) error {
	g := n.guest.Load()
	if g == nil {
		return nil
	}
	_, err := n.ask(ctx, g.With, question{Do: doEnd, Guest: &guest{Pair: g.Pair}})
	if err != nil {
		err = fmt.Errorf("host %s removes its part of the trial automatically, within two minutes of its next start at the latest: %w", g.With, err)
	}
	return errors.Join(err, n.drop(g.Pair, true))
}

// Expire removes the guest if nobody has asked for it until now.
func (n *Node) Expire(now time.Time) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	g := n.guest.Load()
	if g == nil || !n.over(now) {
		return nil
	}
	n.Log.Warn().Str("pair", g.Pair).Msg("the trial's VM is no longer in use, so it is removed")
	return n.remove(g.Pair, true)
}

// drop removes the guest from this node; last says that the other one has none of it any more.
func (n *Node) drop(pair string, last bool) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	if g := n.guest.Load(); g == nil || g.Pair != pair {
		return nil
	}
	return n.remove(pair, last)
}

// remove is called with changing held.
func (n *Node) remove(pair string, last bool) error {
	if c := n.client.Swap(nil); c != nil {
		c.stop()
	}
	err := errors.Join(n.Discard(pair), os.RemoveAll(filepath.Dir(n.diskPath())))
	if Is(pair) && pair == filepath.Base(pair) { // after a crash of the host, there is no pair to discard
		for _, dir := range []string{"disks", "pairs", "reports"} {
			err = errors.Join(err, os.RemoveAll(filepath.Join(n.Config.StateDir, dir, pair)))
		}
		_ = unix.Rmdir(filepath.Join(n.Config.StateDir, "disks")) // only if it is empty, and never a link
	}
	if last {
		err = errors.Join(err, n.forget(pair))
	}
	if err != nil {
		n.until.Store(time.Now().Add(lease / 2).UnixNano())
		return fmt.Errorf("host %s has not removed all of the trial: %w", n.Config.Node, err)
	}
	if err := os.RemoveAll(n.file("")); err != nil {
		return err
	}
	n.guest.Store(nil)
	n.Log.Info().Str("pair", pair).Msg("the trial is over: its VM and its files are removed")
	return nil
}

// forget removes what the arbiter has of the guest.
func (n *Node) forget(pair string) error {
	ctx, cancel := context.WithTimeout(context.Background(), n.Config.Arbiter.Limit())
	defer cancel()
	var err error
	if r, ok := n.Arbiter.(arbiter.Remover); ok {
		err = r.Remove(ctx, pair)
	}
	if r, ok := n.Arbiter.(registry.Registry); ok {
		err = errors.Join(err, r.ForgetPair(ctx, pair))
	}
	return err
}

// Resume goes on with a guest that this node had when it was ended, for one lease: the trial may restart colod. What a host
// had that was started anew since is removed.
func (n *Node) Resume() {
	g := &guest{}
	err := statefile.Read(n.file("guest"), kind, g)
	if errors.Is(err, fs.ErrNotExist) {
		err = os.RemoveAll(n.file(""))
		if err == nil {
			return
		}
	}
	if err == nil {
		n.guest.Store(g)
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

// Keep removes the guest of a trial that nobody asks for any more, until ctx ends.
func (n *Node) Keep(ctx context.Context) {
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
