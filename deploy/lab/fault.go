package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"colod/internal/sys/procstat"
	"colod/internal/util/bounded"
)

// This file causes and repairs the faults of "colod lab fault", whose help text in command.go
// explains each kind. A wire is a host's cable to one network of the lab's switch (topology.go). A
// member is one etcd process of the witness. The faults of disks and processors are in sick.go.

// The kinds of faults.
const (
	KillQEMU     = "kill-vm"
	KillHost     = "kill-node"
	CutPower     = "cut-power"
	KillColod    = "kill-colod"
	RestartColod = "restart-colod"
	FreezeQEMU   = "freeze-vm"
	ThawQEMU     = "thaw-vm"
	MuteVM       = "mute-vm"
	UnmuteVM     = "unmute-vm"
	FreezeColod  = "freeze-colod"
	ThawColod    = "thaw-colod"
	Partition    = "partition"
	Isolate      = "isolate"
	CutPath      = "cut-path"
	CutLAN       = "cut-lan"
	CutWitness   = "cut-arbiter"
	Blip         = "blip"
	StopWitness  = "stop-arbiter"
	StartWitness = "start-arbiter"
	Heal         = "heal"
)

// FaultKinds are all faults, and the ways to mend them.
var FaultKinds = []string{KillQEMU, KillHost, CutPower, KillColod, RestartColod, FreezeQEMU, ThawQEMU, MuteVM, UnmuteVM, FreezeColod, ThawColod,
	Partition, Isolate, CutPath, CutLAN, CutWitness, Blip, StopWitness, StartWitness, SlowDisk, HangDisk, FillDisk, FailDisk, StarveQEMU, Heal}

// AllPaths as Fault.Path means every path between the hosts.
const AllPaths = -1

// Fault is one thing to break or to mend.
type Fault struct {
	Kind string
	// Host is the name of the host that the fault hits. Empty means the primary's host; for heal,
	// the thaws and unmute-vm every host; for partition none in particular.
	Host string
	// From and To of a partition: nothing from one reaches the other; To empty means every other
	// host.
	From, To string
	// Path of cut-path and blip: its number, or AllPaths.
	Path int
	// Member of the witness, m1 to m3; empty means all.
	Member string
	// For is how long a blip lasts; 1 s if it is 0.
	For time.Duration
	// Disk is the host's disk that a fault of disks hits; ImagesDisk if it is empty. Delay is what
	// a slow one takes for a write; 200 ms if it is 0.
	Disk  string
	Delay time.Duration
}

// Fault breaks something, or mends it, and says what it did.
func (l *Lab) Fault(ctx context.Context, kind, host string) (string, error) {
	return l.Break(ctx, Fault{Kind: kind, Host: host, Path: AllPaths})
}

// Break breaks something, or mends it, and says what it did.
func (l *Lab) Break(ctx context.Context, f Fault) (string, error) {
	if err := l.checkFault(f); err != nil {
		return "", err
	}
	if f.Host == "" && slices.Contains([]string{KillQEMU, KillHost, CutPower, KillColod, RestartColod, FreezeQEMU, MuteVM, FreezeColod, Isolate, CutLAN,
		SlowDisk, HangDisk, FillDisk, FailDisk, StarveQEMU}, f.Kind) {
		st, err := l.Status(ctx)
		if err != nil {
			return "", fmt.Errorf("make fault %s: find the primary: %w (name a host with --node)", f.Kind, err)
		}
		f.Host = st.Speaker
	}
	said, err := l.do(ctx, f)
	if err != nil {
		return "", fmt.Errorf("make fault %s: %w", f.Kind, err)
	}
	return said, nil
}

func (l *Lab) checkFault(f Fault) error {
	if !slices.Contains(FaultKinds, f.Kind) {
		return fmt.Errorf("unknown fault %q: want one of %s", f.Kind, strings.Join(FaultKinds, ", "))
	}
	for _, host := range []string{f.Host, f.From, f.To} {
		if host != "" {
			if err := checkHost(host, l.Hosts()); err != nil {
				return err
			}
		}
	}
	if l.state.Native && (f.Kind == KillColod || f.Kind == RestartColod || f.Kind == FreezeColod || f.Host == HostB) {
		return fmt.Errorf("make fault %s: this lab has one unprotected VM, on host a", f.Kind)
	}
	if f.Kind == CutPower && !l.hasVolumes() {
		return fmt.Errorf("make fault %s: the hosts of this lab have no file systems of their own: make it with lab up --file-system ext4, or use %s", f.Kind, KillHost)
	}
	if f.Path < AllPaths || f.Path >= len(l.paths()) {
		return fmt.Errorf("make fault %s: there is no path %d: this lab has %d between its hosts, counted from 0 (lab up --paths)", f.Kind, f.Path, len(l.paths()))
	}
	if f.Kind == StopWitness || f.Kind == StartWitness || f.Kind == CutWitness {
		if len(l.Members()) == 0 {
			return fmt.Errorf("make fault %s: the witness of this lab is a directory: lab up --arbiter etcd makes one that can fail", f.Kind)
		}
		if f.Member != "" {
			if err := checkHost(f.Member, l.Members()); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *Lab) do(ctx context.Context, f Fault) (string, error) {
	switch f.Kind {
	case KillQEMU:
		return l.signalQEMU(f.Host, syscall.SIGKILL, "killed")
	case FreezeQEMU:
		return l.signalQEMU(f.Host, syscall.SIGSTOP, "froze")
	case ThawQEMU:
		return l.thaw(f.Host, "virtual machine", l.FindQEMU)
	case MuteVM:
		return fmt.Sprintf("unplugged the VM's network device on host %s; QEMU keeps running", f.Host), l.setTap(ctx, f.Host, false)
	case UnmuteVM:
		var said []string
		for _, n := range l.Hosts() {
			if f.Host == "" || n == f.Host {
				if err := l.setTap(ctx, n, true); err != nil {
					return "", err
				}
				said = append(said, n)
			}
		}
		return "plugged in the VM's network device on " + strings.Join(said, ", "), nil
	case KillColod:
		return l.signalColod(f.Host, syscall.SIGKILL, "killed")
	case FreezeColod:
		return l.signalColod(f.Host, syscall.SIGSTOP, "froze")
	case ThawColod:
		return l.thaw(f.Host, "colod", l.Daemon)
	case RestartColod:
		return l.restartColod(ctx, f.Host)
	case KillHost:
		return "killed host " + f.Host + ": every process, and its wires are silent", l.endHost(ctx, f.Host, func() error { return nil })
	case CutPower:
		return l.cutPower(ctx, f.Host)
	case Partition:
		if f.Host != "" {
			return l.isolate(ctx, f.Host)
		}
		return l.partition(ctx, f.From, f.To)
	case Isolate:
		return l.isolate(ctx, f.Host)
	case CutPath:
		return l.cutPath(ctx, f.Path, true)
	case CutLAN:
		// The host sees it, as with a cable that is pulled.
		return fmt.Sprintf("pulled host %s's cable to the clients", f.Host), ip(ctx, "-n", l.ns(sw), "link", "set", lanNet.port(f.Host), "down")
	case CutWitness:
		return l.cutWitness(ctx, f.Host, f.Member)
	case Blip:
		return l.blip(ctx, f.Path, f.For)
	case SlowDisk, HangDisk, FillDisk, FailDisk:
		return l.sickenDisk(ctx, f)
	case StarveQEMU:
		return l.starveQEMU(f.Host)
	case StopWitness:
		return l.stopWitness(f.Member)
	case StartWitness:
		return l.startWitness(ctx, f.Member)
	default:
		return l.heal(ctx, f.Host)
	}
}

func (l *Lab) signalQEMU(host string, sig syscall.Signal, did string) (string, error) {
	pid, err := l.FindQEMU(host)
	if err != nil {
		return "", err
	}
	if err := sendSignal(pid, sig); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s QEMU (process %d) of host %s", did, pid, host), nil
}

// vmTap is the tap of the VM on each host.
const vmTap = "vm0"

// setTap makes the VM's tap carry frames, or none: QEMU runs on, is copied to and takes
// checkpoints.
func (l *Lab) setTap(ctx context.Context, host string, up bool) error {
	state := "down"
	if up {
		state = "up"
	}
	return ip(ctx, "-n", l.ns(host), "link", "set", vmTap, state)
}

func (l *Lab) signalColod(host string, sig syscall.Signal, did string) (string, error) {
	pid, err := l.Daemon(host)
	if err != nil {
		return "", err
	}
	if err := sendSignal(pid, sig); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s colod (process %d) of host %s; its VM keeps running", did, pid, host), nil
}

// sendSignal sends a signal and, if it is the one that stops, returns when the process is stopped.
func sendSignal(pid int, sig syscall.Signal) error {
	if sig == syscall.SIGSTOP {
		return procstat.Freeze(pid)
	}
	return syscall.Kill(pid, sig)
}

// thaw lets what was frozen go on, on one host or on all.
func (l *Lab) thaw(host, what string, find func(host string) (int, error)) (string, error) {
	var said []string
	for _, n := range l.Hosts() {
		if host != "" && n != host {
			continue
		}
		if pid, err := find(n); err == nil && stopped(pid) {
			if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
				return "", err
			}
			said = append(said, fmt.Sprintf("thawed the %s (process %d) of host %s", what, pid, n))
		}
	}
	if len(said) == 0 {
		return "", errors.New("no " + what + " is frozen")
	}
	return strings.Join(said, "; "), nil
}

// endHost ends a host as the loss of its power does: nothing leaves it any
// more, not even the goodbye that the kernel says for a dead process, and what
// was in its memory is gone. Its disk stays. silent is called when the host is
// cut off and its processes are stopped.
func (l *Lab) endHost(ctx context.Context, host string, silent func() error) error {
	keep := []string{"lo"}
	for bridge := range l.bridges() {
		keep = append(keep, bridge)
	}
	for _, n := range l.hostNetworks() {
		keep = append(keep, n.end)
	}
	// All processes are stopped first, so that no other host sees wires and processes fail one
	// after the other.
	for _, pid := range pidsIn(netnsInode(l.ns(host))) {
		_ = syscall.Kill(pid, syscall.SIGSTOP) // it may have ended
	}
	if err := l.cutAll(ctx, host); err != nil {
		return err
	}
	if err := errors.Join(silent(), killAll(ctx, netnsInode(l.ns(host)))); err != nil {
		return err
	}
	var links []string
	if err := inNetns(l.ns(host), func() error {
		ifs, err := net.Interfaces()
		for _, i := range ifs {
			links = append(links, i.Name)
		}
		return err
	}); err != nil {
		return err
	}
	for _, name := range links {
		if slices.Contains(keep, name) {
			continue
		}
		// The other end of a veth pair may be gone with the first.
		if err := ip(ctx, "-n", l.ns(host), "link", "del", name); err != nil && !strings.Contains(err.Error(), "Cannot find device") {
			return err
		}
	}
	if err := os.RemoveAll(l.runDir(host)); err != nil {
		return err
	}
	return nil
}

// partition lets nothing of one host reach another on any path between them;
// without names no host reaches any other. Clients and the witness are reached
// as before.
func (l *Lab) partition(ctx context.Context, from, to string) (string, error) {
	for _, n := range l.paths() {
		for _, f := range l.Hosts() {
			for _, t := range l.Hosts() {
				if f == t || from != "" && f != from || to != "" && t != to {
					continue
				}
				if err := l.block(ctx, n, f, t, true); err != nil {
					return "", err
				}
			}
		}
	}
	switch {
	case from == "" && to == "":
		return "cut the hosts from each other", nil
	case to == "":
		return fmt.Sprintf("nothing from host %s reaches another host", from), nil
	case from == "":
		return fmt.Sprintf("nothing from another host reaches host %s", to), nil
	}
	return fmt.Sprintf("nothing from host %s reaches host %s", from, to), nil
}

// isolate cuts all wires of a host.
func (l *Lab) isolate(ctx context.Context, host string) (string, error) {
	return "cut all wires of host " + host, l.cutAll(ctx, host)
}

func (l *Lab) cutPath(ctx context.Context, path int, cut bool) (string, error) {
	did := "cut"
	if !cut {
		did = "repaired"
	}
	for i, n := range l.paths() {
		if path != AllPaths && path != i {
			continue
		}
		for _, host := range l.Hosts() {
			if err := l.setWire(ctx, n, host, !cut); err != nil {
				return "", err
			}
		}
	}
	if path == AllPaths {
		return did + " every path between the hosts", nil
	}
	return fmt.Sprintf("%s path %d between the hosts", did, path), nil
}

// blip cuts a path for a while.
func (l *Lab) blip(ctx context.Context, path int, long time.Duration) (string, error) {
	long = cmp.Or(long, time.Second)
	said, err := l.cutPath(ctx, path, true)
	if err != nil {
		return "", err
	}
	_ = bounded.Sleep(ctx, long)
	// Mended also when the wait was given up.
	_, err = l.cutPath(context.WithoutCancel(ctx), path, false)
	return fmt.Sprintf("%s for %s", said, long), err
}

// cutWitness cuts wires to the witness: a member's, a host's, or with neither
// those of all hosts.
func (l *Lab) cutWitness(ctx context.Context, host, member string) (string, error) {
	hosts := l.Hosts()
	if host != "" {
		hosts = []string{host}
	}
	if member != "" {
		hosts = []string{member}
	}
	for _, h := range hosts {
		if err := l.setWire(ctx, witnessNet, h, false); err != nil {
			return "", err
		}
	}
	return "cut the wires to the witness of " + strings.Join(hosts, ", "), nil
}

// Rejoin mends the wires of a host.
func (l *Lab) Rejoin(ctx context.Context, host string) error {
	for _, n := range l.hostNetworks() {
		if err := l.setWire(ctx, n, host, true); err != nil {
			return err
		}
		for _, from := range l.networks()[n] {
			for _, way := range [][2]string{{from, host}, {host, from}} {
				if way[0] == way[1] || from == Client || from == Inside {
					continue
				}
				if err := l.block(ctx, n, way[0], way[1], false); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// healedWires is the whole result of a heal that had to thaw or start nothing.
const healedWires = "repaired the wires"

// heal repairs the wires and the faults of sick.go, thaws what is frozen and starts what is not
// running, the witness's members too. The daemons rebuild the protection by themselves.
func (l *Lab) heal(ctx context.Context, host string) (string, error) {
	said := []string{healedWires}
	for _, m := range l.Members() {
		if err := l.setWire(ctx, witnessNet, m, true); err != nil {
			return "", err
		}
	}
	if len(l.Members()) > 0 && host == "" {
		started, err := l.startWitness(ctx, "")
		if err != nil {
			return "", err
		}
		if started != "" {
			said = append(said, started)
		}
	}
	for _, n := range l.Hosts() {
		if host != "" && n != host {
			continue
		}
		if err := errors.Join(l.healParts(ctx, n), l.Rejoin(ctx, n)); err != nil {
			return "", err
		}
		for _, find := range []func(string) (int, error){l.FindQEMU, l.Daemon} {
			if pid, err := find(n); err == nil && stopped(pid) {
				if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
					return "", fmt.Errorf("thaw host %s: %w", n, err)
				}
				said = append(said, fmt.Sprintf("thawed process %d of host %s", pid, n))
			}
		}
		if l.state.Native || l.state.Bare {
			continue
		}
		started, err := l.ensureDaemon(ctx, n)
		if err != nil {
			return "", err
		}
		if started {
			said = append(said, "started colod on host "+n)
		}
	}
	return strings.Join(said, "; "), nil
}
