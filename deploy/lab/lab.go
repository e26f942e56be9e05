// Package lab makes hosts, VMs, clients and faults on one Linux machine: network namespaces as
// hosts, real QEMU processes with a real operating system inside, one real colod daemon per host,
// and real clients. The demo, the end-to-end tests and the benchmarks stand on it.
//
// Everything a lab makes is named after it and found again by that name, so
// Down clears up whatever an earlier process of the lab left, however it ended.
package lab

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"colod/deploy/lab/line"
	"colod/deploy/lab/volume"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
	"colod/deploy/lab/workload/image"
	"colod/internal/sys/procstat"
	"colod/internal/sys/toolpath"
	"colod/internal/util/bounded"
	"colod/internal/util/lazyre"
)

// baseDir holds one directory for each lab.
const baseDir = "/run/colod-lab"

// defaultTimeout is colod's own default of heartbeat.timeout.
const defaultTimeout = 250 * time.Millisecond

// DefaultName is the lab's name when none is given.
const DefaultName = "lab"

// Options say what lab to make. The zero value of each field means its default.
type Options struct {
	Name   string `json:"Name"`   // letters, digits and -, at most 15; DefaultName
	Mode   string `json:"Mode"`   // mode of protection; "lockstep"
	Native bool   `json:"Native"` // one unprotected VM instead of a protected one
	Bare   bool   `json:"Bare"`   // the hosts only, without VM and daemons
	VMs    int    `json:"VMs"`    // of the same kind, see ListVMs; 1
	SMP    int    `json:"SMP"`    // processors of the VM; 1
	Memory string `json:"Memory"` // memory of the VM, as QEMU takes it; "256M"
	Cards  int    `json:"Cards"`  // network cards of the VM; 1
	Disk   string `json:"Disk"`   // size of a replicated disk with an ext4 file system for redis' data, such as "64M"; "": none
	// Images are the paths of the disk on the hosts that do not have it in their own directory of
	// the lab.
	Images    map[string]string `json:"Images"`
	MoreDisks []Disk            `json:"MoreDisks"`
	CDROMs    []string          `json:"CDROMs"`    // images of CDs; all hosts have the same files
	Own       *Own              `json:"Own"`       // an ordinary VM of the user's instead of the lab's VM
	Agent     bool              `json:"Agent"`     // the VM has the QEMU guest agent
	LateAgent bool              `json:"LateAgent"` // after each boot, the driver of the agent's port is loaded only when a client posts to /agent
	Screen    bool              `json:"Screen"`    // the VM has a screen and a keyboard
	Crashes   bool              `json:"Crashes"`   // the VM is rebooted when it crashes
	Changing  int               `json:"Changing"`  // MiB of memory that the VM checks and changes all the time, and as much in which the copies differ; 0
	Machine   string            `json:"Machine"`   // type of the VM's machine, such as "q35"; "": colod's default
	QEMU      string            `json:"QEMU"`      // program that runs the VMs, a name or a path; "qemu-system-x86_64"
	Accel     string            `json:"Accel"`     // "kvm", "tcg", or "auto": that of COLOD_ACCEL, or the first that works; "auto"
	CPU       string            `json:"CPU"`       // model of the VM's processor, as QEMU names it; "": what suits the accelerator
	Program   string            `json:"Program"`   // the colod binary for hosts and VM; this process's own
	// Releases are the colod binaries of hosts that run another release, by host.
	Releases map[string]string `json:"Releases"`
	LogLevel string            `json:"LogLevel"` // of the daemons; "info"
	// Encryption of the state stream between the hosts, "tls" or "plain". The
	// lab's wire never leaves the machine; "plain".
	Encryption string `json:"Encryption"`
	// Differences is the memory for state.differences, such as "64M"; "": colod's default.
	Differences string `json:"Differences"`
	// Interval of periodic checkpoints, and LatencyBound of output, in the mode epoch; 0: colod's
	// defaults.
	Interval     time.Duration `json:"Interval"`
	LatencyBound time.Duration `json:"LatencyBound"`
	// Checkpoint is the VM's setting of that name, such as "{idle_interval: 1s}"; "": colod's
	// defaults.
	Checkpoint string `json:"Checkpoint"`
	// Hosts is 2, or 3: then host c is a spare of the VM.
	Hosts int `json:"Nodes"`
	// Registered leaves host c out of the VM's list: only the registry in etcd knows of it.
	Registered bool `json:"Registered"`
	// Paths between the hosts: 1, or 2 with a second wire for heartbeats.
	Paths int `json:"Paths"`
	// Witness is "file", a directory, or "etcd"; Members of etcd are 1 or 3.
	Witness string `json:"Arbiter"`
	Members int    `json:"Members"`
	// Quota is how many bytes etcd's database may have; 0: etcd's own.
	Quota int64 `json:"Quota"`
	// Timeout of heartbeats: colod's default if it is 0.
	Timeout time.Duration `json:"Timeout"`
	// Hold is the shortest comparison timeout (hold.min). With a long timeout, colod finds a real
	// difference before it stops waiting for the slower copy. 0: the lab's default.
	Hold time.Duration `json:"Hold"`
	// FileSystems, "ext4" or "xfs", are given to the hosts in turn, for their images and their
	// state_dir. The fault CutPower needs them.
	FileSystems []string `json:"FileSystems"`
	// Frail gives each host one disk for its images and one for its state_dir instead, which can
	// become slow, hang, fill up or fail.
	Frail bool `json:"Frail"`
	// Defaults gives the daemons what colod ships with and the lab otherwise eases: TLS for state
	// and disks, etcd, and the default comparison timeout for an emulated VM too.
	Defaults bool `json:"Defaults"`
	// Unaided leaves out what helps tests to count checkpoints: the long comparison timeout of an
	// emulated VM, and the settings that keep the lab's VM from sending anything unasked.
	Unaided bool `json:"Unaided"`
	// Wire is the rate of the wire between the hosts a and b, as tc has it: "1gbit"; "": no limit.
	Wire string `json:"Wire"`
	// Line puts the client behind a slow or lossy link with these settings, as [line.Parse] reads
	// them; "": none.
	Line string `json:"Line"`
	// Router makes the VM route between the client and Inside, a machine without colod behind the
	// VM's second network card.
	Router bool `json:"Router"`
	// DiskFile is the size of a file on Disk for the VM to read, such as "400M"; "": none.
	// DiskFiles is how many such files there are, with the numbers from 1 on; 1.
	DiskFile  string `json:"DiskFile"`
	DiskFiles int    `json:"DiskFiles"`
	// NoRestart leaves a daemon that ended; else it is started again as systemd does.
	NoRestart bool         `json:"NoRestart"`
	Progress  func(string) `json:"-"` // told of each step
}

// Lab is a lab that exists.
type Lab struct {
	Name     string
	dir      string
	state    state
	progress func(string)
}

// state is what is kept of a lab in its directory.
type state struct {
	Options             // with the accelerator that was found, and without members of etcd where the witness is a directory
	PID        int      `json:"pid"` // of the process that brings it up
	Boot       string   `json:"boot"`
	Tolerances []string `json:"tolerances,omitempty"` // as SetTolerances has them
	Why        string   `json:"why"`                  // of the accelerator
	Kernel     string   `json:"kernel"`
	Initrd     string   `json:"initrd"`
	Append     string   `json:"append"`
	SSHKey     string   `json:"ssh_key"`
	Known      string   `json:"known_hosts"`
	CACert     string   `json:"ca_cert"`
	Shim       string   `json:"shim,omitempty"`
	// Networks are the namespaces' identities, to find processes that hold one
	// whose name is gone.
	Networks []uint64 `json:"networks"`
	Ready    bool     `json:"ready"`
}

// validName bounds names so that the paths of the sockets inside a lab stay
// below the length that unix(7) allows.
var validName = lazyre.New(`^[a-z0-9]([a-z0-9-]{0,13}[a-z0-9])?$`)

func newLab(name string, progress func(string)) (*Lab, error) {
	if name == "" {
		name = DefaultName
	}
	if !validName().MatchString(name) {
		return nil, fmt.Errorf("lab name %q: want at most 15 lower-case letters, digits and hyphens", name)
	}
	if progress == nil {
		progress = func(string) {}
	}
	return &Lab{Name: name, dir: filepath.Join(baseDir, name), progress: progress}, nil
}

func (l *Lab) hostDir(host string) string { return filepath.Join(l.dir, host) }
func (l *Lab) stateFile() string          { return filepath.Join(l.dir, "lab.json") }

// imagesInUse are the initial file systems of the labs in a directory.
func imagesInUse(dir string) []string {
	var used []string
	files, _ := filepath.Glob(filepath.Join(dir, "*", "lab.json"))
	for _, name := range files {
		var st state
		data, _ := os.ReadFile(name)
		_ = json.Unmarshal(data, &st) // a lab of another release may have other fields
		if st.Initrd != "" {
			used = append(used, st.Initrd)
		}
	}
	return used
}

// Dir is the lab's directory: configuration, logs and consoles of its hosts.
func (l *Lab) Dir() string { return l.dir }

// SSHKey, KnownHosts and CACert return the files that clients of the VM need.
func (l *Lab) SSHKey() string     { return l.state.SSHKey }
func (l *Lab) KnownHosts() string { return l.state.Known }
func (l *Lab) CACert() string     { return l.state.CACert }

// Boot returns what QEMU needs to start the lab's VM.
func (l *Lab) Boot() (kernel, initrd, cmdline string) {
	return l.state.Kernel, l.state.Initrd, l.state.Append
}

// Shim is the library that QEMU has to preload on this machine; empty with KVM.
func (l *Lab) Shim() string { return l.state.Shim }

// In runs fn on a thread inside a host's network namespace, in which fn may
// open sockets and start programs.
func (l *Lab) In(host string, fn func() error) error { return inNetns(l.ns(host), fn) }

// Accel is the accelerator that the VMs run under, and why.
func (l *Lab) Accel() (accel, why string) { return l.state.Accel, l.state.Why }

func (l *Lab) save() error {
	data, err := json.MarshalIndent(l.state, "", "  ")
	if err != nil {
		return err
	}
	tmp := l.stateFile() + ".new"
	if err := os.WriteFile(tmp, data, 0o644); err != nil {
		return fmt.Errorf("keep lab state: %w", err)
	}
	return os.Rename(tmp, l.stateFile())
}

// ErrNoLab says that there is no lab of the name.
var ErrNoLab = errors.New("there is no such lab")

// Open returns the lab of that name.
func Open(name string) (*Lab, error) {
	l, err := newLab(name, nil)
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(l.stateFile())
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("open lab %s: %w (colod lab up makes it)", l.Name, ErrNoLab)
	}
	if err != nil {
		return nil, fmt.Errorf("open lab %s: %w", l.Name, err)
	}
	if err := json.Unmarshal(data, &l.state); err != nil {
		return nil, fmt.Errorf("open lab %s: %s: %w (colod lab down clears it up)", l.Name, l.stateFile(), err)
	}
	return l, nil
}

// Up makes a lab and waits until its VM serves and, unless it is native, is
// protected. When it fails, nothing is left.
func Up(ctx context.Context, opt Options) (_ *Lab, err error) {
	l, err := newLab(opt.Name, opt.Progress)
	if err != nil {
		return nil, err
	}
	toolpath.Complete()
	if opt.QEMU, err = findQEMU(opt.QEMU); err != nil {
		return nil, err
	}
	if err := checkMachine(cmp.Or(opt.QEMU, qemuBinary)); err != nil {
		return nil, err
	}
	if opt.Accel, err = readAccel(opt.Accel); err != nil {
		return nil, err
	}
	opt.Mode, opt.SMP, opt.Memory = cmp.Or(opt.Mode, "lockstep"), cmp.Or(opt.SMP, 1), cmp.Or(opt.Memory, "256M")
	opt.LogLevel, opt.Encryption = cmp.Or(opt.LogLevel, "info"), cmp.Or(opt.Encryption, "plain")
	if opt.Defaults {
		opt.Encryption, opt.Witness = "tls", "etcd"
	}
	if err := opt.complete(); err != nil {
		return nil, err
	}
	if opt.Program == "" {
		if opt.Program, err = os.Executable(); err != nil {
			return nil, fmt.Errorf("bring lab up: find own program: %w", err)
		}
	}
	if !opt.Native && !opt.Bare {
		if err := checkQEMU(ctx, cmp.Or(opt.QEMU, qemuBinary)); err != nil {
			return nil, err
		}
	}
	if err := l.claim(opt); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			clear, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
			defer cancel()
			err = errors.Join(l.explain(err), l.Down(clear))
		}
	}()
	img, err := image.Builder{Program: opt.Program, Progress: l.progress, InUse: imagesInUse(filepath.Dir(l.dir))}.Build(ctx)
	if err != nil {
		return nil, err
	}
	verdict, err := chooseAccel(ctx, opt.Accel, cmp.Or(opt.QEMU, qemuBinary), img, l.progress)
	if err != nil {
		return nil, err
	}
	seed := make([]byte, 32)
	rand.Read(seed)
	l.state.Accel, l.state.Why = verdict.Accel, verdict.Why
	if err := l.makeVolumes(ctx); err != nil {
		return nil, err
	}
	if l.state.Own != nil {
		if err := l.makeOwn(ctx); err != nil {
			return nil, err
		}
	} else {
		l.state.Kernel, l.state.Initrd, l.state.Append = img.Kernel, img.Initrd, img.Append(seed)
		l.state.SSHKey, l.state.Known, l.state.CACert = img.SSHKey, img.Known, img.CACert
		if opt.Router {
			if err := l.makeRouterImage(ctx, img); err != nil {
				return nil, err
			}
		}
		if l.state.Disk != "" {
			l.state.Append += " colod.disk=vda"
		} else if len(l.state.MoreDisks) > 0 {
			l.state.Append += " colod.blocks=yes"
		}
		if opt.Unaided {
			l.state.Append += " colod.network=usual"
		}
		if !opt.Agent && !opt.LateAgent && !opt.Defaults {
			l.state.Append += " colod.agent=none"
		}
		if len(l.state.CDROMs) > 0 {
			l.state.Append += " colod.cdrom=yes"
		}
		if l.state.Accel == "tcg" {
			l.state.Append += hostTSC()
		}
	}
	if opt.Changing > 0 {
		l.state.Append += fmt.Sprintf(" colod.dirty=%d colod.scatter=%[1]d", opt.Changing)
	}
	if opt.LateAgent {
		l.state.Append += " colod.agent=late"
	}
	for _, c := range l.moreCards() {
		l.state.Append += " " + c.arg + "=" + c.IPv4 + "/24"
	}
	if err := l.makeDisks(ctx); err != nil {
		return nil, err
	}
	if err := l.addDiskFile(ctx); err != nil {
		return nil, fmt.Errorf("put a file on the VM's disk: %w", err)
	}
	if l.state.Accel == "tcg" && !l.state.Native {
		if l.state.Shim, err = buildShim(ctx); err != nil {
			return nil, err
		}
		l.progress("QEMU emulates (" + gist(l.state.Why) + "), with the TCG shim " + l.state.Shim)
	}
	if err := l.save(); err != nil {
		return nil, err
	}
	l.progress("making the hosts " + strings.Join(l.Namespaces(), ", "))
	if err := l.createNetwork(ctx); err != nil {
		return nil, err
	}
	for _, ns := range l.namespaces() {
		l.state.Networks = append(l.state.Networks, netnsInode(ns))
	}
	if err := l.save(); err != nil {
		return nil, err
	}
	if l.state.Wire != "" {
		if _, err := l.SlowWire(ctx, l.state.Wire); err != nil {
			return nil, err
		}
	}
	if err := l.startLine(ctx); err != nil {
		return nil, err
	}
	if l.state.Bare {
		l.state.Ready = true
		return l, l.save()
	}
	if l.state.Own != nil {
		if err := l.startRouter(ctx); err != nil {
			return nil, err
		}
	}
	if l.state.Native {
		l.progress("starting the VM, unprotected")
		if err := l.startNative(ctx); err != nil {
			return nil, err
		}
		if err := l.awaitVM(ctx); err != nil {
			return nil, err
		}
	} else if err := l.startVM(ctx); err != nil {
		return nil, err
	}
	l.state.Ready = true
	return l, l.save()
}

// claim takes the name, before anything is made that has to be cleared up.
func (l *Lab) claim(opt Options) error {
	if err := os.MkdirAll(baseDir, 0o755); err != nil {
		return fmt.Errorf("bring lab up: %w", err)
	}
	if err := os.Mkdir(l.dir, 0o755); err != nil {
		if errors.Is(err, os.ErrExist) {
			return fmt.Errorf("bring lab up: there is a lab %q already: use it, or end it with 'colod lab down --name %s'", l.Name, l.Name)
		}
		return fmt.Errorf("bring lab up: %w", err)
	}
	boot, _ := procstat.Boot()
	if opt.Witness != "etcd" {
		opt.Members, opt.Quota = 0, 0
	}
	l.state = state{Options: opt, PID: os.Getpid(), Boot: boot}
	return l.save()
}

// complete fills in and checks what hosts the lab is to have.
func (opt *Options) complete() error {
	opt.Witness, opt.Timeout = cmp.Or(opt.Witness, "file"), cmp.Or(opt.Timeout, defaultTimeout)
	for _, f := range []struct {
		name     string
		v        *int
		def, top int
	}{{"VMs", &opt.VMs, 1, maxVMs}, {"nodes", &opt.Hosts, 2, maxHosts}, {"paths", &opt.Paths, 1, maxPaths}, {"network cards", &opt.Cards, 1, maxCards}, {"members of the witness", &opt.Members, 1, maxMembers}} {
		if *f.v == 0 {
			*f.v = f.def
		}
		if *f.v < f.def || *f.v > f.top {
			return fmt.Errorf("bring lab up: %d %s: want %d to %d", *f.v, f.name, f.def, f.top)
		}
	}
	if opt.Witness != "file" && opt.Witness != "etcd" {
		return fmt.Errorf("bring lab up: --arbiter %q: want file or etcd", opt.Witness)
	}
	if opt.Router {
		if opt.VMs > 1 || opt.Own != nil {
			return errors.New("bring lab up: --router makes one VM of the lab's own kind: leave out --vms and --image")
		}
		opt.Cards = max(opt.Cards, 2)
	}
	if opt.VMs > 1 && (opt.Native || opt.Own != nil || opt.Cards > 1) {
		return errors.New("bring lab up: --vms makes protected VMs of the lab's own kind: leave out --native, --image and --cards")
	}
	if _, err := line.Parse(opt.Line); opt.Line != "" && err != nil {
		return fmt.Errorf("bring lab up: --line: %w", err)
	}
	if opt.Frail && len(opt.FileSystems) > 0 {
		return errors.New("bring lab up: choose either --frail or --file-system")
	}
	for _, kind := range opt.FileSystems {
		if !slices.Contains(volume.Kinds, kind) {
			return fmt.Errorf("bring lab up: file system %q: want %s", kind, strings.Join(volume.Kinds, " or "))
		}
	}
	if opt.Native {
		opt.Witness = "file"
	}
	if opt.Own != nil {
		if opt.Own.UEFI && opt.Native {
			return errors.New("bring lab up: an unprotected VM boots by BIOS (leave out --native or --uefi)")
		}
		if opt.Disk != "" {
			return errors.New("bring lab up: the image is the VM's disk: leave out --disk")
		}
		opt.Screen = true // as colod protect gives it
		if err := opt.Own.complete(); err != nil {
			return fmt.Errorf("bring lab up: %w", err)
		}
	}
	for host, program := range opt.Releases {
		if !slices.Contains([]string{HostA, HostB, HostC}, host) {
			return fmt.Errorf("bring lab up: release of host %q: want one of a, b, c", host)
		}
		if _, err := exec.LookPath(program); err != nil || !filepath.IsAbs(program) {
			return fmt.Errorf("bring lab up: release of host %s: %q is not the absolute path of a program", host, program)
		}
	}
	if opt.Registered && (opt.Hosts < 3 || opt.Witness != "etcd") {
		return errors.New("bring lab up: a registered spare needs a third host and etcd (--nodes 3 --arbiter etcd)")
	}
	if opt.Members == 2 {
		return errors.New("bring lab up: 2 members of the witness: want 1 or 3, since two fail as soon as one does")
	}
	return nil
}

// explain adds the end of the logs to an error, since they are removed with the lab.
func (l *Lab) explain(err error) error {
	if logs := l.Logs(12); logs != "" {
		return fmt.Errorf("%w%s", err, logs)
	}
	return err
}

// Logs returns the last lines of each log of the lab's hosts.
func (l *Lab) Logs(lines int) string {
	var b strings.Builder
	logs, _ := filepath.Glob(filepath.Join(l.dir, "*", "*.log"))
	for _, name := range logs {
		data, _ := os.ReadFile(name)
		if end := tail(string(data), lines); end != "" {
			rel, _ := filepath.Rel(l.dir, name)
			fmt.Fprintf(&b, "\n--- end of %s\n%s", rel, end)
		}
	}
	return b.String()
}

// gist is the beginning of a long error: what was done, and what came of it.
func gist(s string) string {
	parts := strings.SplitN(s, ": ", 3)
	return strings.Join(parts[:min(len(parts), 2)], ": ")
}

func tail(s string, n int) string {
	s = strings.TrimSpace(s)
	if s == "" {
		return ""
	}
	lines := strings.Split(s, "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// awaitVM returns when the VM answers on its echo port, or, if it is not the lab's own, at
// all.
func (l *Lab) awaitVM(ctx context.Context) error {
	if l.state.Own != nil {
		return l.awaitOwn(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, client.Stretch(3*time.Minute)*time.Duration(1+l.state.VMs/8))
	defer cancel()
	start := time.Now()
	for {
		if err := l.echoOnce(); err == nil {
			l.progress(fmt.Sprintf("the VM serves after %.1f s", time.Since(start).Seconds()))
			return nil
		} else if ctx.Err() != nil {
			return fmt.Errorf("wait for the VM: no answer within %.0f s: %w%s", time.Since(start).Seconds(), err, l.quoteConsole())
		}
		if len(pidsIn(l.state.Networks...)) == 0 {
			return errors.New("wait for the VM: no process is left in the lab")
		}
		_ = bounded.Sleep(ctx, 100*time.Millisecond)
	}
}

// AwaitVM returns when the VM answers on its echo port.
func (l *Lab) AwaitVM(ctx context.Context) error { return l.awaitVM(ctx) }

func (l *Lab) echoOnce() error {
	for _, g := range ListVMs(l) {
		if err := askEcho(l, g.IPv4); err != nil {
			return err
		}
	}
	return nil
}

func askEcho(l *Lab, address string) error {
	return inNetns(l.ns(Client), func() error {
		c, err := net.DialTimeout("tcp", net.JoinHostPort(address, fmt.Sprint(guest.PortEcho)), 2*time.Second)
		if err != nil {
			return err
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(client.Stretch(5 * time.Second)))
		if _, err := c.Write([]byte("colod")); err != nil {
			return err
		}
		var b [5]byte
		_, err = c.Read(b[:])
		return err
	})
}

// Command prepares a program that runs on one of the lab's hosts.
func (l *Lab) Command(ctx context.Context, host string, argv ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "ip", append([]string{"netns", "exec", l.ns(host)}, argv...)...)
}

// checkHost refuses what is not one of the hosts allowed.
func checkHost(host string, allowed []string) error {
	if slices.Contains(allowed, host) {
		return nil
	}
	return fmt.Errorf("unknown host %q: want one of %s", host, strings.Join(allowed, ", "))
}

// Down ends the lab and removes everything it made. It may be called at any
// time, by any process, and again.
func (l *Lab) Down(ctx context.Context) error {
	// The process that is still bringing it up must not go on making things.
	if p := l.state.PID; p != 0 && p != os.Getpid() && !l.state.Ready && isColod(p) {
		syscall.Kill(p, syscall.SIGKILL)
		_ = bounded.Poll(ctx, 10*time.Millisecond, func() (bool, error) { return !isColod(p), nil })
	}
	inodes := append([]uint64(nil), l.state.Networks...)
	for _, ns := range l.namespaces() {
		inodes = append(inodes, netnsInode(ns))
	}
	for _, disk := range l.listFrail(HostA, HostB, HostC) {
		disk.Kill()
	}
	if err := killAll(ctx, inodes...); err != nil {
		return err
	}
	for _, ns := range l.namespaces() {
		if err := deleteNetns(ns); err != nil {
			return err
		}
	}
	if err := l.removeVolumes(ctx); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(l.dir), os.RemoveAll(filepath.Join(layersDir, l.Name))); err != nil {
		return fmt.Errorf("remove lab directory: %w", err)
	}
	os.Remove(baseDir) // if this was the last lab
	os.Remove(layersDir)
	// A process that was killed lets go of its sockets a little later.
	var left []string
	if bounded.PollFor(context.WithoutCancel(ctx), 10*time.Second, 10*time.Millisecond, func() (bool, error) {
		left = Leaks(l.Name)
		return len(left) == 0, nil
	}) != nil {
		return fmt.Errorf("end lab %s: these are left: %s", l.Name, strings.Join(left, "; "))
	}
	return nil
}

// isColod tells whether the process is one of this program, by its name.
func isColod(pid int) bool {
	exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	self, _ := os.Executable()
	return err == nil && (exe == self || strings.TrimSuffix(filepath.Base(exe), " (deleted)") == filepath.Base(self))
}

// Down ends the lab of that name, also one whose state cannot be read.
func Down(ctx context.Context, name string) error {
	l, err := Open(name)
	if err != nil {
		l, nerr := newLab(name, nil)
		if nerr != nil {
			return nerr
		}
		if len(Leaks(l.Name)) == 0 {
			return err
		}
		return l.Down(ctx)
	}
	return l.Down(ctx)
}
