package qmp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"colod/internal/sys/netconn"
	"colod/internal/sys/procstat"
	"colod/internal/sys/sandbox"
	"colod/internal/util/lazyre"
	"colod/qmp/nbd"

	"golang.org/x/sys/unix"
)

// This file builds QEMU's command line from a [QEMUConfig], starts the process, and connects to its
// two monitors. It also writes the registry, the file by which a restarted colod finds that QEMU
// again (registry.go). incoming is set for a QEMU that receives the VM from another host.

const (
	defaultBinary = "qemu-system-x86_64"

	maxRunDir           = 90 // bytes; sun_path holds 108 with its final zero
	defaultStartTimeout = 15 * time.Second

	// slowestStart is how long QEMU may take to open its monitor. It first prepares the VM's
	// memory. If a slow host's QEMU was ended earlier, the next QEMU would be as slow, and the VM
	// would never run.
	slowestStart = 75 * time.Second
)

var nameRule = lazyre.New(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$`)

// complete fills in defaults and returns every problem of the configuration.
func (c *QEMUConfig) complete() error {
	var errs []error
	bad := func(format string, a ...any) { errs = append(errs, fmt.Errorf(format, a...)) }
	if !nameRule().MatchString(c.Name) {
		bad("name %q: want 1 to 64 of letters, digits, \"_\", \".\", \"-\", a letter or digit first", c.Name)
	}
	c.Machine = cmp.Or(c.Machine, "pc")
	c.SMP = cmp.Or(c.SMP, 1)
	c.StartTimeout = cmp.Or(c.StartTimeout, slowestStart)
	if c.Accel != KVM && c.Accel != TCG {
		bad("accelerator: want KVM or TCG")
	}
	if c.CPU == "" {
		c.CPU = defaultCPU(c.Accel)
	}
	if c.Memory < 1<<20 || c.Memory%(1<<20) != 0 {
		bad("memory %d bytes: want a multiple of 1 MiB", c.Memory)
	}
	if c.SMP < 1 || c.SMP > 255 {
		bad("%d vCPUs: want 1 to 255", c.SMP)
	}
	if c.RunDir == "" || !filepath.IsAbs(c.RunDir) || len(c.RunDir) > maxRunDir || strings.ContainsAny(c.RunDir, ",\n") {
		bad("run directory %q: want an absolute path of at most %d bytes without a comma", c.RunDir, maxRunDir)
	}
	for _, n := range c.nics() {
		if _, err := net.ParseMAC(n.MAC); err != nil {
			bad("MAC address %q of the VM's NIC: %w", n.MAC, err)
		}
		if len(n.Tap) >= unix.IFNAMSIZ || strings.ContainsAny(n.Tap, ", /\n") {
			bad("tap name %q: not an interface name", n.Tap)
		}
	}
	if c.Kernel == "" && (c.Initrd != "" || c.Append != "") {
		bad("initrd and append need a kernel")
	}
	for _, f := range []string{c.Kernel, c.Initrd} {
		if f == "" {
			continue
		}
		if h, err := os.Open(f); err != nil {
			bad("boot file: %w", err)
		} else {
			h.Close()
		}
	}
	if err := c.Firmware.check(); err != nil {
		errs = append(errs, err)
	}
	for _, path := range c.CDROMs {
		if _, err := CDROMSize(path); err != nil {
			bad("CD: %w", err)
		}
	}
	for _, e := range c.Env {
		if k, _, ok := strings.Cut(e, "="); !ok || k == "" {
			bad("environment %q: want KEY=VALUE", e)
		}
	}
	return errors.Join(errs...)
}

func defaultCPU(a Accel) string {
	if a == KVM {
		return "host"
	}
	return "qemu64"
}

// args is QEMU's command line. It must not differ between the two sides in anything that is part of
// the migrated state.
func (c *QEMUConfig) args(incoming bool) []string {
	a := []string{
		"-name", "guest=" + c.Name + ",process=colod-" + c.Name,
		"-nodefaults", "-no-user-config", "-display", "none",
		"-machine", c.Machine + ",accel=" + c.Accel.String() + c.Firmware.Machine(),
		"-cpu", c.cpu(),
		"-m", "size=" + strconv.FormatInt(c.Memory>>20, 10) + "M",
		"-smp", strconv.Itoa(c.SMP),
		"-qmp", monitorOption(c.socket(FileQMP)),
		"-qmp", monitorOption(c.socket(FileOOB)),
		"-chardev", c.consoleOption(),
		"-serial", "chardev:console",
	}
	a = append(a, c.Firmware.Args(incoming)...)
	a = append(a, SleepArgs(c.Machine)...)
	a = append(a, c.Traits.FormatGlobals(c.Args)...)
	a = append(a, c.NICArgs()...)
	if c.Agent {
		a = append(a, AgentArgs(c.socket(FileAgent))...)
	}
	if c.Kernel != "" {
		a = append(a, "-kernel", c.Kernel)
	}
	if c.Initrd != "" {
		a = append(a, "-initrd", c.Initrd)
	}
	if c.Append != "" {
		a = append(a, "-append", c.Append)
	}
	a = append(a, c.Args...)
	if a = append(a, CDROMArgs(c.CDROMs)...); c.BootCD && len(c.CDROMs) > 0 {
		a[len(a)-1] += ",bootindex=0"
	}
	a = append(a, c.screenArgs()...)
	if c.Crashes {
		a = append(a, CrashArgs(c.Args)...)
	}
	a = append(a, c.defaultAgentArgs()...)
	if incoming || c.Loads {
		a = append(a, "-incoming", "defer")
	}
	return a
}

func (c *QEMUConfig) socket(file string) string {
	return filepath.Join(c.RunDir, socketName(file, c.key))
}

// monitorOption makes QEMU wait for its first client before it goes on. A client that connects
// while QEMU starts its main loop can otherwise be read by two threads at once, each taking a part
// of its commands (seen with 7.2 once in 100 starts of a machine without devices).
func monitorOption(path string) string { return "unix:" + path + ",server=on,wait=on" }

// environ is QEMU's environment: the variables that a program needs, and none of colod's own
// service-manager sockets.
func (c *QEMUConfig) environ() []string {
	var env []string
	for _, k := range []string{"PATH", "HOME", "LANG", "LC_ALL", "TMPDIR", "XDG_RUNTIME_DIR", "LD_LIBRARY_PATH"} {
		if v, ok := os.LookupEnv(k); ok {
			env = append(env, k+"="+v)
		}
	}
	env = append(env, c.Env...)
	if c.Allocator != "" {
		env = preload(env, c.Allocator)
	}
	return env
}

// Launch starts a QEMU, which runs its VM at once, or, with incoming, waits for
// [QEMU.PrepareSecondary]. It returns when the monitor answers. The process is in a session of its
// own with its own files for output: it outlives colod. What a dead QEMU left in RunDir is cleaned;
// a live one gives [ErrQEMURunning].
func Launch(ctx context.Context, cfg QEMUConfig, incoming bool) (*QEMU, error) {
	fail := func(err error) (*QEMU, error) {
		return nil, fmt.Errorf("launch QEMU for %s: %w", cfg.Name, err)
	}
	reg, proc, err := start(&cfg, incoming)
	if err != nil {
		return fail(err)
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.StartTimeout)
	defer cancel()
	v, err := attach(ctx, cfg, reg, proc, nil)
	if err != nil {
		err = startError(proc, reg.Log, err)
		abort(proc, cfg.RunDir)
		return fail(fmt.Errorf("%w (command line in %s)", err, reg.Log))
	}
	return v, nil
}

// start launches QEMU and writes its registry; the monitor may not be open yet. cfg is completed.
func start(cfg *QEMUConfig, incoming bool) (registry, *process, error) {
	none := func(err error) (registry, *process, error) { return registry{}, nil, err }
	if err := cfg.complete(); err != nil {
		return none(err)
	}
	bin, err := lookBinary(cfg.Binary)
	if err != nil {
		return none(err)
	}
	for _, n := range cfg.nics() { // QEMU would create a missing tap, which would lead nowhere
		if _, err := net.InterfaceByName(n.Tap); err != nil {
			return none(fmt.Errorf("find tap %s: %w", n.Tap, err))
		}
	}
	if err := os.MkdirAll(cfg.RunDir, 0o700); err != nil {
		return none(fmt.Errorf("make run directory: %w", err))
	}
	if err := claimRunDir(cfg.RunDir); err != nil {
		return none(err)
	}
	if err := makeConsole(cfg.RunDir); err != nil {
		return none(err)
	}
	boot, err := procstat.Boot()
	if err != nil {
		return none(err)
	}
	cfg.key = newKey()
	reg := registry{
		Format: registryFormat, Name: cfg.Name, Boot: boot, QMP: cfg.socket(FileQMP), OOB: cfg.socket(FileOOB), Log: filepath.Join(cfg.RunDir, FileLog), Tap: cfg.Tap,
		Accel: cfg.Accel.String(), Incoming: incoming, Args: append([]string{bin}, cfg.args(incoming)...), Launched: time.Now(), Key: cfg.key,
	}
	reg.Args = append(reg.Args, cfg.sandboxArgs(bin, reg.Args)...)
	taps, err := cfg.openTaps(reg.Args)
	if err != nil {
		return none(err)
	}
	defer closeAll(taps)
	for _, n := range cfg.MoreNICs {
		reg.MoreTaps = append(reg.MoreTaps, n.Tap)
	}
	// The registry is written before the start as well: a colod that dies in between finds QEMU by
	// its socket.
	if err := reg.write(cfg.RunDir); err != nil {
		return none(err)
	}
	launch := startPlain
	if cfg.Accel == KVM {
		launch = startKVM
	}
	proc, err := startQEMU(&reg, cfg, taps, launch)
	if err != nil {
		return none(errors.Join(err, cleanRunDir(cfg.RunDir)))
	}
	if err := reg.write(cfg.RunDir); err != nil {
		abort(proc, cfg.RunDir)
		return none(err)
	}
	return reg, proc, nil
}

// lookBinary finds QEMU; an empty name means the default one.
func lookBinary(name string) (string, error) {
	name = cmp.Or(name, defaultBinary)
	path, err := exec.LookPath(name)
	if err != nil {
		return "", fmt.Errorf("find QEMU: %w: install it (Debian: apt install --no-remove qemu-system-x86) or set vm.qemu to its path", err)
	}
	return filepath.Abs(path)
}

// StartError is the error of a QEMU that has written messages, and has then failed to start.
type StartError struct {
	Err      error
	Reported string // QEMU's last messages, joined by "; "
}

func (e *StartError) Error() string { return e.Err.Error() + "; QEMU reported: " + e.Reported }

func (e *StartError) Unwrap() error { return e.Err }

// startError makes a QEMU's failure to start readable: how it ended, what it said.
func startError(p *process, log string, err error) error {
	select {
	case <-p.exited:
		err = fmt.Errorf("%w: %s", ErrQEMUDied, p.status())
	default:
	}
	if tail := logTail(log); tail != "" {
		err = &StartError{Err: err, Reported: tail}
	}
	return err
}

func abort(p *process, dir string) {
	if p.kill() == nil {
		<-p.exited
	}
	p.release()
	_ = cleanRunDir(dir) // the next launch does it again
}

func startQEMU(reg *registry, cfg *QEMUConfig, taps []*os.File, start func(*exec.Cmd) error) (*process, error) {
	log, err := os.OpenFile(reg.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open QEMU's log: %w", err)
	}
	defer log.Close()
	if err := log.Truncate(0); err != nil {
		return nil, fmt.Errorf("open QEMU's log: %w", err)
	}
	fmt.Fprintf(log, "%s%s\n", cmdPrefix, strings.ReplaceAll(strings.Join(reg.Args, " "), "\n", `\n`)) // logTail skips one line
	cmd, err := cfg.command(reg.Args)
	if err != nil {
		return nil, err
	}
	cmd.Dir, cmd.ExtraFiles = cfg.RunDir, taps
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := start(cmd); err != nil {
		return nil, fmt.Errorf("start %s: %w", reg.Args[0], err)
	}
	reg.PID = cmd.Process.Pid
	var proc *process
	if reg.Start, err = startTime(reg.PID); err == nil { // QEMU is our child, so its PID is not reused before Wait
		proc, err = openProcess(reg.PID, func() string {
			_ = cmd.Wait() // ProcessState has the outcome
			return "process ended: " + cmd.ProcessState.String()
		})
	}
	if err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return nil, err
	}
	return proc, nil
}

// command returns the command that starts QEMU, in a sandbox of its own unless the configuration
// says otherwise.
func (c *QEMUConfig) command(line []string) (*exec.Cmd, error) {
	spec, confined := c.cellSpec(line)
	spec.Unlimited = !confined
	spec.Inspectable = true // by the next colod, which is not its parent
	return sandbox.Command(context.Background(), spec, c.environ(), line[0], line[1:]...)
}

const cmdPrefix = "+ "

// claimRunDir refuses the directory of a live QEMU and cleans that of a dead one.
func claimRunDir(dir string) error {
	reg, err := readRegistry(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil: // unreadable: the socket below decides
	case reg.alive():
		return fmt.Errorf("%w as pid %d in %s: adopt it or end it first", ErrQEMURunning, reg.PID, dir)
	}
	if pid, err := monitorPID(dir); err == nil {
		return fmt.Errorf("%w as pid %d in %s: adopt it or end it first", ErrQEMURunning, pid, dir)
	}
	return cleanRunDir(dir)
}

// attach connects both monitors. proc is the process that was started, or nil to take the process
// that answers. attach waits for a socket that is not there yet as long as started reports true,
// or, with proc, as long as proc lives.
func attach(ctx context.Context, cfg QEMUConfig, reg registry, proc *process, started func() bool) (_ *QEMU, err error) {
	v := &QEMU{cfg: cfg, reg: reg, proc: proc}
	defer func() {
		if err != nil {
			v.closeMonitors()
			if proc == nil && v.proc != nil {
				v.proc.release()
			}
		}
	}()
	var exited <-chan struct{}
	if proc != nil {
		exited = proc.exited
		started = func() bool { return true }
	}
	dial := func(path string) (net.Conn, error) {
		for {
			c, err := connect(ctx, path)
			if err != nil && (ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded)) { // net notices the limit first
				return nil, fmt.Errorf("%w: QEMU did not open its monitor: %w", ErrNoReply, err)
			}
			if err == nil || !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ECONNREFUSED) || started == nil || !started() {
				return c, err
			}
			select {
			case <-exited:
				return nil, ErrQEMUDied
			case <-ctx.Done(): // the next attempt says so
			case <-time.After(2 * time.Millisecond):
			}
		}
	}
	main, err := dial(reg.QMP)
	if err != nil {
		return nil, err
	}
	if v.proc == nil {
		pid, err := netconn.FindPeerPID(main)
		if err == nil && reg.PID != 0 && pid != reg.PID {
			err = fmt.Errorf("%w: the monitor belongs to process %d, the registry says %d", ErrNoQEMU, pid, reg.PID)
		}
		if err == nil {
			v.proc, err = openProcess(pid, nil)
		}
		if err != nil {
			main.Close()
			return nil, err
		}
	}
	// Both monitors are connected before either is used: a new QEMU waits for both.
	var second net.Conn
	if reg.OOB != "" {
		if second, err = dial(reg.OOB); err != nil {
			main.Close()
			return nil, err
		}
	}
	mon := newMonitor(reg.QMP, nil)
	err = mon.negotiate(ctx, main)
	if err == nil {
		v.mon = mon
	}
	if second != nil {
		if err != nil {
			second.Close()
		} else {
			oob := newMonitor(reg.OOB, nil)
			if err = oob.negotiate(ctx, second); err == nil {
				v.oob = oob
			}
		}
	}
	if err != nil {
		select { // a QEMU that dies on start closes the connection a little before it is gone
		case <-exited:
		case <-time.After(200 * time.Millisecond):
		}
		return nil, err
	}
	// An answer that comes after the process handle was opened proves that the handle belongs to
	// the process that listens.
	cpus, err := v.CPUThreads(ctx)
	if err != nil {
		return nil, err
	}
	for _, tid := range append(cpus, v.proc.pid) {
		v.proc.watchThread(tid)
	}
	if err := v.keepMonitor(); err != nil {
		return nil, err
	}
	v.mon.pid.Store(int32(v.proc.pid))
	v.unguard = nbd.Guard(v.proc.pid, func(ctx context.Context) error {
		if v.Version().Less(8, 2, 0) { // such a QEMU accepts no NBD client in a drain, but its handshakes must be followed too
			return nil
		}
		return v.mon.Run(ctx, "query-status", nil, nil)
	})
	go boundLogs(v.mon.Done(), logInterval, maxLog, v.logFiles()...)
	return v, nil
}
