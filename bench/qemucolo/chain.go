// Package qemucolo runs the rival with which the benchmarks compare colod: QEMU's own COLO with its
// own filter chain, as QEMU's docs/COLO-FT.txt and docs/colo-proxy.txt set it up, in the lab's
// hosts. Nothing of colod is in its way but the code that speaks to the monitors.
//
// Primary: filter-mirror copies what the VM receives to the other host; filter-redirector hands
// what it sends to colo-compare, and takes what that releases. Secondary: two redirectors give that
// copy the mirrored input and take its output away; filter-rewriter moves its TCP sequence numbers.
package qemucolo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"colod/deploy/lab"
	"colod/internal/sys/priority"
	"colod/qmp"
)

// Ports on the primary's host at which the secondary fetches input and delivers output.
const (
	portMirror  = 9003
	portCompare = 9004
)

// portState is where the secondary takes the state over TCP.
const portState = 9005

// checkpointDelay is QEMU's own period of checkpoints in ms (its default).
const checkpointDelay = 20000

// announceRounds is how often QEMU announces a VM's address after a takeover (its default).
const announceRounds = 5

// Options of a chain.
type Options struct {
	Memory int64 // bytes
	SMP    int   // processors of the VM; 1
	// Disk, if not empty, is a raw image. It is not replicated: each side writes to a layer of its
	// own.
	Disk string
	// OverTCP sends the VM's state over the wire between the hosts, and not over a unix socket.
	OverTCP bool
	// BeforeCopy, if not nil, is called when the VM serves, before it is copied.
	BeforeCopy func()
}

// Chain is a VM's two QEMUs on the lab's hosts a and b.
type Chain struct {
	Primary, Secondary *qmp.QEMU
	// ProtectedAt is when the comparison began. Start returns later, because QEMU can hold the first
	// response for seconds.
	ProtectedAt time.Time
	lab         *lab.Lab
	dir         string
}

// tap is the VM's tap on either host.
const tap = "vm0"

// Start starts the VM on host a of a lab without daemons (lab.Options.Bare), and its copy on host
// b, and returns when they are in COLO and compared. The caller closes it, also after an error.
func Start(ctx context.Context, l *lab.Lab, o Options) (*Chain, error) {
	c := &Chain{lab: l}
	var err error
	// The sockets' paths are short: lab directories are.
	if c.dir, err = os.MkdirTemp(l.Dir(), "q"); err != nil {
		return c, err
	}
	for _, host := range []string{lab.HostA, lab.HostB} {
		if err := c.makeTap(ctx, host); err != nil {
			return c, err
		}
	}
	if c.Primary, err = c.launch(ctx, lab.HostA, o, primaryChardevs(c.dir), false); err != nil {
		return c, err
	}
	if err := l.AwaitVM(ctx); err != nil {
		return c, fmt.Errorf("start QEMU's COLO: %w", err)
	}
	if o.BeforeCopy != nil {
		o.BeforeCopy()
	}
	if c.Secondary, err = c.launch(ctx, lab.HostB, o, secondaryChardevs(), true); err != nil {
		return c, err
	}
	for _, qemu := range []*qmp.QEMU{c.Primary, c.Secondary} {
		if err := priority.Batch(qemu.PID(), true); err != nil {
			return c, err
		}
	}
	if err := c.protect(ctx, o); err != nil {
		return c, err
	}
	return c, c.promptHelpers()
}

// promptHelpers gives the threads that take checkpoints and compare output the priority that they
// have under colod (docs/decisions/README.md).
func (c *Chain) promptHelpers() error {
	for _, qemu := range []*qmp.QEMU{c.Primary, c.Secondary} {
		heirs, err := priority.Heirs(qemu.PID())
		if err != nil {
			return err
		}
		for _, tid := range heirs {
			if err := priority.Prompt(tid); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Chain) runDir(host string) string { return filepath.Join(c.lab.Dir(), host, "q") }

func (c *Chain) makeTap(ctx context.Context, host string) error {
	for _, args := range [][]string{
		{"ip", "tuntap", "add", tap, "mode", "tap", "vnet_hdr"},
		{"ip", "link", "set", tap, "txqueuelen", "4000", "master", lab.Bridge, "up"},
	} {
		if out, err := c.lab.Command(ctx, host, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("make tap on node %s: %w: %s", host, err, strings.TrimSpace(string(out)))
		}
	}
	return nil
}

// launch starts one side: the command line that colod uses, with the chain's character devices
// behind it.
func (c *Chain) launch(ctx context.Context, host string, o Options, chardevs []string, incoming bool) (qemu *qmp.QEMU, err error) {
	kernel, initrd, cmdline := c.lab.Boot()
	cfg := qmp.QEMUConfig{
		Name: "peer", Accel: qmp.TCG, CPU: c.lab.CPU(), Memory: o.Memory, SMP: o.SMP, Kernel: kernel, Initrd: initrd, Append: cmdline,
		Tap: tap, MAC: lab.MACOfVM, Args: chardevs, Reach: []string{qmp.ReachEverything}, // its COLO uses the network itself
		RunDir: c.runDir(host), // below the host's directory, where the lab's faults look for its QEMU
	}
	if o.Disk != "" {
		// With if=virtio, QEMU would put this disk behind the replicated ones.
		cfg.Args = append(cfg.Args, "-drive", "if=none,id=first,format=raw,snapshot=on,file="+strings.ReplaceAll(o.Disk, ",", ",,"),
			"-device", "virtio-blk-pci,drive=first")
	}
	disks, err := c.prepareDisks(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("start QEMU's COLO: %w", err)
	}
	cfg.Args = append(cfg.Args, disks...)
	if err := os.MkdirAll(cfg.RunDir, 0o700); err != nil {
		return nil, fmt.Errorf("start QEMU's COLO: %w", err)
	}
	if accel, _ := c.lab.Accel(); accel == "kvm" {
		cfg.Accel = qmp.KVM
	}
	if s := c.lab.Shim(); s != "" {
		cfg.Env = []string{"LD_PRELOAD=" + s}
	}
	err = c.lab.In(host, func() (err error) {
		qemu, err = qmp.Launch(ctx, cfg, incoming)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("start QEMU's COLO: node %s: %w", host, err)
	}
	_ = priority.Set(qemu.PID(), 0) // as colod does with its QEMUs, however the benchmark was started
	return qemu, nil
}

func primaryChardevs(dir string) []string {
	listen := func(id string, port int) string {
		return fmt.Sprintf("socket,id=%s,host=%s,port=%d,server=on,wait=off,nodelay=on", id, lab.HostAIPv4, port)
	}
	local := func(id, name, role string) string {
		return fmt.Sprintf("socket,id=%s,path=%s%s", id, filepath.Join(dir, name), role)
	}
	var args []string
	for _, dev := range []string{
		listen("mirror0", portMirror), listen("compare1", portCompare),
		local("compare0", "cmp", ",server=on,wait=off"), local("compare0-0", "cmp", ""),
		local("compare_out", "out", ",server=on,wait=off"), local("compare_out0", "out", ""),
	} {
		args = append(args, "-chardev", dev)
	}
	return args
}

func secondaryChardevs() []string {
	connect := func(id string, port int) string {
		return fmt.Sprintf("socket,id=%s,host=%s,port=%d,reconnect=1,nodelay=on", id, lab.HostAIPv4, port)
	}
	return []string{"-chardev", connect("red0", portMirror), "-chardev", connect("red1", portCompare),
		"-object", "filter-redirector,id=f1,netdev=net0,queue=tx,indev=red0,vnet_hdr_support=on",
		"-object", "filter-redirector,id=f2,netdev=net0,queue=rx,outdev=red1,vnet_hdr_support=on",
		"-object", "filter-rewriter,id=rew0,netdev=net0,queue=all,vnet_hdr_support=on"}
}

// protect adds the primary's filters and starts COLO, by default over a unix socket, which is the
// fastest channel that QEMU has. The filters come last: before COLO runs, nothing would release
// what the comparison holds.
func (c *Chain) protect(ctx context.Context, o Options) error {
	uri := "unix:" + filepath.Join(c.dir, "mig")
	if o.OverTCP {
		uri = fmt.Sprintf("tcp:%s:%d", lab.HostBIPv4, portState)
	}
	if err := c.connectDisks(ctx); err != nil {
		return fmt.Errorf("replicate the disks: %w", err)
	}
	if err := c.Secondary.PrepareSecondaryAt(ctx, uri); err != nil {
		return err
	}
	// QEMU announces the VM's address by itself after a takeover; colod, which does that in its own
	// way, has just turned it off.
	if err := c.Secondary.Monitor().Run(ctx, "migrate-set-parameters", map[string]int{"announce-rounds": announceRounds}, nil); err != nil {
		return err
	}
	if _, err := c.Primary.StartColoAt(ctx, uri); err != nil {
		return err
	}
	m := c.Primary.Monitor()
	filter := func(kind, id, queue, end, dev string) object {
		return object{"qom-type": kind, "id": id, "netdev": "net0", "queue": queue, end: dev, "vnet_hdr_support": true}
	}
	for _, o := range []object{
		filter("filter-mirror", "m0", "tx", "outdev", "mirror0"),
		filter("filter-redirector", "redire0", "rx", "indev", "compare_out"),
		filter("filter-redirector", "redire1", "rx", "outdev", "compare0"),
		{"qom-type": "iothread", "id": "iothread1"},
		{"qom-type": "colo-compare", "id": "comp0", "primary_in": "compare0-0", "secondary_in": "compare1", "outdev": "compare_out0",
			"iothread": "iothread1", "vnet_hdr_support": true},
	} {
		if err := m.Run(ctx, "object-add", o, nil); err != nil {
			return fmt.Errorf("add QEMU's %v: %w", o["qom-type"], err)
		}
	}
	// A write of this parameter is a checkpoint as well: both copies are equal when the comparison
	// begins.
	if err := m.Run(ctx, "migrate-set-parameters", map[string]int{"x-checkpoint-delay": checkpointDelay}, nil); err != nil {
		return err
	}
	c.ProtectedAt = time.Now()
	return c.lab.AwaitVM(ctx)
}

// TakeOver makes the secondary go on alone, in the order of QEMU's documentation: it leaves COLO
// and goes on, then its redirectors are taken away; the rewriter stays for the connections that
// there are.
func (c *Chain) TakeOver(ctx context.Context) error {
	m := c.Secondary.Monitor()
	if len(c.lab.UnformattedDisks(lab.HostB)) > 0 {
		if err := m.Run(ctx, "nbd-server-stop", nil, nil); err != nil {
			return fmt.Errorf("take over with QEMU's COLO: %w", err)
		}
	}
	if err := m.Run(ctx, "x-colo-lost-heartbeat", nil, nil); err != nil {
		return fmt.Errorf("take over with QEMU's COLO: %w", err)
	}
	for _, id := range []string{"f2", "f1"} {
		if err := m.Run(ctx, "object-del", map[string]string{"id": id}, nil); err != nil {
			return fmt.Errorf("take over with QEMU's COLO: remove filter %s: %w", id, err)
		}
	}
	return nil
}

// Close ends both QEMUs and removes their taps and files.
func (c *Chain) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	var errs []error
	for _, qemu := range []*qmp.QEMU{c.Primary, c.Secondary} {
		if qemu != nil {
			errs = append(errs, qemu.Kill(ctx), qemu.Close())
		}
	}
	for _, host := range []string{lab.HostA, lab.HostB} {
		_ = c.lab.In(host, func() error {
			if _, err := net.InterfaceByName(tap); err == nil {
				errs = append(errs, c.lab.Command(ctx, host, "ip", "link", "del", tap).Run())
			}
			return nil
		})
		errs = append(errs, os.RemoveAll(c.runDir(host)))
	}
	return errors.Join(append(errs, os.RemoveAll(c.dir))...)
}
