package lab

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/pair"
	"colod/deploy/lab/workload/image"
	"colod/internal/util/bounded"
	"colod/internal/util/termsafe"
	"colod/qmp"
)

// This file runs a user's own disk image in a lab, in the place of the lab's VM. The lab does not
// know that VM's address in advance, so a router process on the client's machine assigns or learns
// it (router_run.go).

// Own is a user's ordinary VM, which runs in the place of the lab's VM.
type Own struct {
	Image   string `json:"image"`             // its disk, which is only read
	MAC     string `json:"mac,omitempty"`     // of its network card; the lab's
	Address string `json:"address,omitempty"` // with the length of the network: what it gets by DHCP, or has; "192.0.2.10/24"
	Size    int64  `json:"size,omitempty"`    // of the disk, bytes
	UEFI    bool   `json:"uefi,omitempty"`    // it boots by UEFI, not BIOS
	SCSI    bool   `json:"scsi,omitempty"`    // its disk is a SCSI disk
	Old     bool   `json:"old,omitempty"`     // it has no drivers of virtio

	inspect ImageInspector // nil for an image of a test, which is qcow2 or raw
}

// ImageFacts is what the lab must know of a disk image.
type ImageFacts struct {
	Format string
	Size   int64    // that the VM sees, in bytes
	Others []string // further files from which its content comes
}

// ImageInspector looks at a user's disk image, and refuses a file that is none. The command line
// provides it, because the code that knows all formats is on a higher floor than the lab.
type ImageInspector func(ctx context.Context, path string) (ImageFacts, error)

// inspectPlainImage is the ImageInspector for a qcow2 or raw image.
func inspectPlainImage(_ context.Context, path string) (ImageFacts, error) {
	file, err := os.Open(path)
	if err != nil {
		return ImageFacts{}, err
	}
	defer file.Close()
	var header [32]byte // ends with the size (QEMU's docs/interop/qcow2.rst)
	if _, err := io.ReadFull(file, header[:]); err != nil {
		return ImageFacts{}, fmt.Errorf("read %s: %w", path, err)
	}
	if string(header[:4]) == "QFI\xfb" {
		return ImageFacts{Format: "qcow2", Size: int64(binary.BigEndian.Uint64(header[24:]))}, nil
	}
	size, err := file.Seek(0, io.SeekEnd)
	return ImageFacts{Format: "raw", Size: size}, err
}

// layersDir holds the labs' images of disks that may be large: baseDir is in memory on most
// machines.
const layersDir = "/var/tmp/colod-lab"

// ownTimeout bounds the start of an ordinary VM, which takes minutes without KVM.
const ownTimeout = 7 * time.Minute

// servicePorts are tried to see whether the VM serves: ssh, web, SMB, MySQL, RDP, PostgreSQL,
// redis.
var servicePorts = []int{22, 80, 443, 8080, 445, 3306, 3389, 5432, 6379}

// complete checks what the user says of the VM, and fills in what is left out.
func (o *Own) complete() error {
	o.MAC = cmp.Or(o.MAC, MACOfVM)
	if mac, err := net.ParseMAC(o.MAC); err != nil || len(mac) != 6 || mac[0]&1 != 0 {
		return fmt.Errorf("%q is no MAC address of a network card: write it such as 52:54:00:12:34:56", o.MAC)
	}
	o.Address = cmp.Or(o.Address, fmt.Sprintf("%s/%d", image.IPv4, image.Prefix4))
	if !strings.Contains(o.Address, "/") {
		o.Address += "/24"
	}
	p, err := netip.ParsePrefix(o.Address)
	if err != nil || !p.Addr().Is4() || p.Bits() < 8 || p.Bits() > 30 {
		return fmt.Errorf("%q is no IPv4 address with its network: write it such as 192.0.2.10/24", o.Address)
	}
	if p.Addr() == p.Masked().Addr() || !p.Contains(p.Addr().Next()) {
		return fmt.Errorf("%s is the first or last address of its network, which no host has", o.Address)
	}
	path, err := filepath.Abs(o.Image)
	if err != nil {
		return err
	}
	o.Image = path
	return nil
}

// routerOf is the address that the client host has in the VM's network: the network's first
// address, or the second if the VM has the first.
func routerOf(vm netip.Prefix) netip.Addr {
	first := vm.Masked().Addr().Next()
	if first == vm.Addr() {
		return first.Next()
	}
	return first
}

// makeOwn makes a copy-on-write layer of the user's image for host a. colod makes a whole copy of
// it on host b.
func (l *Lab) makeOwn(ctx context.Context) error {
	o := l.state.Own
	if o.inspect == nil {
		o.inspect = inspectPlainImage
	}
	img, err := o.inspect(ctx, o.Image)
	if err != nil {
		return err
	}
	o.Size = (img.Size + 1023) &^ 1023 // the configuration has no smaller unit
	for _, host := range l.Hosts() {
		if err := os.MkdirAll(l.layers(host), 0o700); err != nil {
			return fmt.Errorf("make room for the VM's disk: %w", err)
		}
	}
	out, err := exec.CommandContext(ctx, "qemu-img", "create", "-q", "-f", "qcow2", "-F", img.Format, "-b", o.Image, l.DiskImage(HostA), strconv.FormatInt(o.Size, 10)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("make a layer on %s: %w: %s", o.Image, err, strings.TrimSpace(string(out)))
	}
	l.progress(fmt.Sprintf("the VM is %s, %d MiB; the file itself is only read", filepath.Base(o.Image), o.Size>>20))
	if len(img.Others) > 0 {
		l.progress("the VM also sees the files that this image names: " + strings.Join(img.Others, ", "))
	}
	return nil
}

// mac is the address of the VM's network card.
func (l *Lab) mac() string {
	if l.state.Own != nil {
		return l.state.Own.MAC
	}
	return MACOfVM
}

// pci is the place of the network card of a user's VM: there most systems call it ens3, as colod
// import has it.
func (s *state) pci() string {
	if s.Own != nil {
		return "03.0"
	}
	return ""
}

// layers is the directory of a host's image of a disk of the user's.
func (l *Lab) layers(host string) string { return filepath.Join(layersDir, l.Name, host) }

// foundFile is where the router notes the VM's address.
func (l *Lab) foundFile() string { return filepath.Join(l.dir, "address.json") }

// startRouter starts what gives the VM its network settings, on the client host.
func (l *Lab) startRouter(ctx context.Context) error {
	vm, err := netip.ParsePrefix(l.state.Own.Address)
	if err != nil {
		return err
	}
	if own := routerOf(vm); own.String() != ClientIPv4 {
		if err := ip(ctx, "-n", l.ns(Client), "addr", "add", fmt.Sprintf("%s/%d", own, vm.Bits()), "dev", "lan0"); err != nil {
			return err
		}
	}
	_, err = startIn(l.ns(Client), []string{l.state.Program, "lab", "router", l.Name}, filepath.Join(l.dir, "router.log"))
	return err
}

// routerCommand is the hidden "colod lab router": it stands in for the router of the VM's
// network.
func routerCommand() *cobra.Command {
	return &cobra.Command{
		Use: "router LAB", Short: "Give the VM its network settings (used by the lab itself)", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			l, err := Open(args[0])
			if err != nil {
				return err
			}
			if l.state.Own == nil {
				return errors.New("the lab's VM has its network settings")
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			vm, err := netip.ParsePrefix(l.state.Own.Address)
			if err != nil {
				return err
			}
			mac, err := net.ParseMAC(l.state.Own.MAC)
			if err != nil {
				return err
			}
			return runRouter(ctx, routerOptions{
				Device: lanNet.end, Lease: dhcpLease{MAC: mac, VM: vm, Router: routerOf(vm)}, File: l.foundFile(), Log: cmd.ErrOrStderr(),
			})
		},
	}
}

// IPv4OfVM is the VM's address, as far as it is known.
func (l *Lab) IPv4OfVM() string {
	if l.state.Own == nil {
		return image.IPv4
	}
	var f foundAddress
	if text, err := os.ReadFile(l.foundFile()); err == nil && json.Unmarshal(text, &f) == nil && f.Address.IsValid() {
		return f.Address.String()
	}
	return ""
}

// awaitOwn returns when the user's VM has an address and one of its usual services answers; without
// such a service a moment after its network does.
func (l *Lab) awaitOwn(ctx context.Context) error {
	const moment = 45 * time.Second
	ctx, cancel := context.WithTimeout(ctx, ownTimeout)
	defer cancel()
	start := time.Now()
	var known time.Time
	refused := 0 // how often in a row colod has said that it cannot start the VM
	for {
		address := l.IPv4OfVM()
		if address != "" && known.IsZero() {
			known = time.Now()
			l.progress(fmt.Sprintf("the VM has the address %s after %.0f s", address, time.Since(start).Seconds()))
		}
		if port := l.serves(address); port != 0 {
			l.progress(fmt.Sprintf("the VM serves port %d after %.0f s", port, time.Since(start).Seconds()))
			return nil
		}
		switch {
		case !known.IsZero() && time.Since(known) > moment:
			l.progress("none of the VM's usual ports answers yet")
			return nil
		case len(pidsIn(l.state.Networks...)) == 0:
			return errors.New("wait for the VM: no process is left in the lab")
		}
		if refused++; known.IsZero() && !l.state.Native {
			why := l.whyNotStarted(ctx)
			if why == "" {
				refused = 0
			} else if refused > 10 { // it may be another VM's memory that is missing for a moment
				return errors.New(why)
			}
		}
		if bounded.Sleep(ctx, 500*time.Millisecond) != nil {
			return explainSilence(time.Since(start), l.quoteConsole())
		}
	}
}

// whyNotStarted is why the colod of host a cannot start the VM; "" if it can, or does not
// answer.
func (l *Lab) whyNotStarted(ctx context.Context) string {
	st, err := l.hostStatus(ctx, HostA)
	if err != nil || !pair.FindStatusCause(st.State, st.Reason, pair.Cause(st.Cause)).IsStartFailure() {
		return ""
	}
	return st.Reason
}

// explainSilence is the error for a VM that has sent no frame. end is the end of its console.
func explainSilence(after time.Duration, end string) error {
	hint := "if its settings belong to its old network card or address, give them with --mac and --address"
	if end == "" {
		hint = "its console is empty too: if it boots by UEFI, add --uefi; else " + hint
	} else {
		hint += "; if it does not find its disk, add --scsi"
	}
	return fmt.Errorf("wait for the VM: it has sent nothing on its network for %.0f s: %s%s", after.Seconds(), hint, end)
}

// quoteConsole returns the last lines of the VM's console on host a, for an error; "" if there are
// none.
func (l *Lab) quoteConsole() string {
	console := filepath.Join(l.runDir(HostA), "vm", vmName, qmp.FileConsole)
	if l.state.Native {
		console = filepath.Join(l.hostDir(HostA), qmp.FileConsole)
	}
	text, _ := os.ReadFile(console)
	if len(text) == 0 {
		return ""
	}
	end := "\n--- end of the VM's console"
	for line := range strings.Lines(tail(string(text), 12)) {
		end += "\n" + termsafe.Line(strings.TrimSpace(line))
	}
	return end
}

// serves is a port that accepts connections, 0 if none does.
func (l *Lab) serves(address string) (open int) {
	if address == "" {
		return 0
	}
	_ = inNetns(l.ns(Client), func() error {
		for _, port := range servicePorts {
			if c, err := net.DialTimeout("tcp4", fmt.Sprintf("%s:%d", address, port), time.Second); err == nil {
				open = port
				return c.Close()
			}
		}
		return nil
	})
	return open
}

// printOwn says how the user's VM is reached, and how to find out what its protection costs.
func (l *Lab) printOwn(w io.Writer, i info, took time.Duration) {
	named := ""
	if l.Name != DefaultName {
		named = " --name " + l.Name
	}
	fmt.Fprintf(w, "lab %s: %s, primary %s, guest %s, %.0f s\n", l.Name, i.State, i.Primary, cmp.Or(i.VM.IPv4, "without an address"), took.Seconds())
	fmt.Fprintf(w, "its clients:    colod lab%s exec client -- curl -k https://%s/\n", named, cmp.Or(i.VM.IPv4, "ADDRESS"))
	if !l.state.Native {
		fmt.Fprintf(w, "what it costs:  colod report summary --socket %s   (after some minutes of its usual load)\n", l.Socket(i.Primary))
	}
	fmt.Fprintf(w, "the end:        colod lab%s down\n", named)
}
