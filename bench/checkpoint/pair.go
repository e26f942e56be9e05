package checkpoint

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"colod/bench/rig"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/guest"
	"colod/internal/util/bounded"
	"colod/qmp"
	"colod/qmp/relay"
)

// This file runs a primary and a secondary in COLO, with colod's relays between them, and takes
// their checkpoints. It serves the benchmark in pause.go, and needs no daemon. The wire is the
// network between the lab's two hosts.

// channel is how the state goes from one QEMU to the other.
type channel struct {
	name  string
	relay bool // through colod's relays and the wire, and not through a unix socket
}

const (
	ownUnix     = "QEMU, unix socket"
	differences = "colod, differences"
)

var channels = []channel{{name: ownUnix}, {name: differences, relay: true}}

// host stands for the lab's two hosts, with a VM on host a that keeps changing its memory.
type host struct {
	t       *rig.TB
	lab     *lab.Lab
	dir     string
	cfg     qmp.QEMUConfig // of either side, but for its run directory
	primary *qmp.QEMU
	n       int // protections so far
}

const (
	memory   = 256 << 20
	vmTap    = "vm0"
	bootTime = 3 * time.Minute // under TCG, on a busy machine
)

// newHost makes the taps of both copies, boots a VM with further arguments for its kernel, and
// waits until the VM has printed that it is ready. With change, the caller can add to QEMU's
// configuration.
func newHost(t *rig.TB, l *lab.Lab, args, ready string, change ...func(*qmp.QEMUConfig)) *host {
	h := &host{t: t, lab: l}
	var err error
	h.dir, err = os.MkdirTemp(l.Dir(), "k") // the sockets' paths are short: lab directories are
	t.Must(err)
	kernel, initrd, cmdline := l.Boot()
	h.cfg = qmp.QEMUConfig{
		Name: "guest", Binary: os.Getenv("COLOD_QEMU"), Accel: qmp.TCG, CPU: l.CPU(), Memory: memory, Kernel: kernel, Initrd: initrd,
		Append: cmdline + " " + args, Tap: vmTap, MAC: lab.MACOfVM, Reach: []string{qmp.ReachEverything}, // the sockets are outside of its directory
	}
	if accel, _ := l.Accel(); accel == "kvm" {
		h.cfg.Accel = qmp.KVM
	}
	if s := l.Shim(); s != "" {
		h.cfg.Env = []string{"LD_PRELOAD=" + s}
	}
	for _, f := range change {
		f(&h.cfg)
	}
	for _, host := range []string{lab.HostA, lab.HostB} {
		for _, args := range [][]string{{"tuntap", "add", vmTap, "mode", "tap", "vnet_hdr"}, {"link", "set", vmTap, "up"}} {
			if out, err := l.Command(t.Context(), host, append([]string{"ip"}, args...)...).CombinedOutput(); err != nil {
				t.Fatalf("make tap on node %s: %v: %s", host, err, out)
			}
		}
		t.Cleanup(func() {
			_ = l.Command(context.Background(), host, "ip", "link", "del", vmTap).Run() // gone with the lab at the latest
		})
	}
	h.primary = h.launch(t, lab.HostA, "p", false)
	t.Cleanup(func() { t.Must(end(h.primary)) })
	h.await(guest.Ready)
	h.await(ready)
	return h
}

// await waits until the VM prints text on its console.
func (h *host) await(text string) {
	var said []byte
	err := bounded.PollFor(h.t.Context(), bootTime, 50*time.Millisecond, func() (bool, error) {
		said = h.console()
		return bytes.Contains(said, []byte(text)), nil
	})
	if errors.Is(err, bounded.ErrLate) {
		h.t.Fatalf("the guest did not say %q in %s; it said: %s", text, bootTime, said[max(0, len(said)-400):])
	} else if err != nil {
		h.t.Fatalf("%v", err)
	}
}

func (h *host) console() []byte {
	b, err := os.ReadFile(filepath.Join(h.primary.RunDir(), qmp.FileConsole))
	h.t.Must(err)
	return b
}

func (h *host) launch(t *rig.TB, host, name string, incoming bool) (v *qmp.QEMU) {
	cfg := h.cfg
	cfg.RunDir = filepath.Join(h.dir, name)
	t.Must(h.lab.In(host, func() (err error) {
		v, err = qmp.Launch(t.Context(), cfg, incoming)
		return err
	}))
	return v
}

func end(v *qmp.QEMU) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	err := v.Kill(ctx)
	v.Close()
	return err
}

// protection is a primary and a secondary in COLO over one channel.
type protection struct {
	h       *host
	ch      channel
	second  *qmp.QEMU
	relays  []interface{ Cut() }
	records chan relay.Checkpoint
}

// protect starts a secondary on host b and COLO over ch.
func (h *host) protect(t *rig.TB, ch channel) *protection {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	h.n++
	p := &protection{h: h, ch: ch, records: make(chan relay.Checkpoint, 16)}
	p.second = h.launch(t, lab.HostB, fmt.Sprintf("s%d", h.n), true)
	t.Cleanup(p.end)
	in, out := filepath.Join(h.dir, fmt.Sprintf("i%d", h.n)), filepath.Join(h.dir, fmt.Sprintf("o%d", h.n))
	t.Must(p.second.PrepareSecondary(ctx, in))
	to := in
	if ch.relay {
		p.join(t, ctx, in, out)
		to = out
	}
	_, err := h.primary.StartColo(ctx, to)
	t.Must(err)
	return p
}

// wire makes a connection between the hosts.
func (h *host) wire(ctx context.Context) (a, b net.Conn, err error) {
	var l net.Listener
	if err := h.lab.In(lab.HostB, func() (err error) { l, err = net.Listen("tcp", lab.HostBIPv4+":0"); return err }); err != nil {
		return nil, nil, err
	}
	defer l.Close()
	if err := h.lab.In(lab.HostA, func() (err error) {
		a, err = (&net.Dialer{}).DialContext(ctx, "tcp", l.Addr().String())
		return err
	}); err != nil {
		return nil, nil, err
	}
	if b, err = l.Accept(); err != nil {
		a.Close()
	}
	return a, b, err
}

// join makes the relays of both hosts, over TCP on the wire between them.
func (p *protection) join(t *rig.TB, ctx context.Context, in, out string) {
	a, b, err := p.h.wire(ctx)
	t.Must(err)
	opt := relay.Options{Pages: 64 << 10}
	rs, err := relay.NewSecondary(ctx, b, in, opt)
	t.Must(err)
	p.relays = append(p.relays, rs)
	opt.OnCheckpoint = func(c relay.Checkpoint) {
		select {
		case p.records <- c:
		default: // nobody reads: not a checkpoint that is measured
		}
	}
	rp, err := relay.NewPrimary(out, func(context.Context) (net.Conn, error) { return a, nil }, opt)
	t.Must(err)
	p.relays = append(p.relays, rp)
}

// end kills the secondary, and leaves the primary running unprotected.
func (p *protection) end() {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for _, r := range p.relays {
		r.Cut()
	}
	err := end(p.second)
	_, lost := p.h.primary.LostHeartbeat(ctx)
	if err := errors.Join(err, lost); err != nil {
		p.h.t.Errorf("end a protection: %v", err)
	}
}

// sample is one checkpoint.
type sample struct {
	qmp.Checkpoint
	relay relay.Checkpoint // zero without a relay
}

// checkpoint takes one.
func (p *protection) checkpoint(ctx context.Context) (s sample, err error) {
	for len(p.records) > 0 {
		<-p.records
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if s.Checkpoint, err = p.h.primary.Checkpoint(ctx); err != nil || !p.ch.relay {
		return s, err
	}
	select {
	case s.relay = <-p.records: // reported before the VM resumes
	case <-ctx.Done():
		err = errors.New("the relay did not tell of a checkpoint")
	}
	return s, err
}
