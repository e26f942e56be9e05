package platformtest

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/host/platform"
	"colod/internal/hardware"
	"colod/internal/sys/procstat"
	"colod/qmp"
)

// QEMU is a fake QEMU. It answers as the monitor would and sends its events, but runs no operating
// system. The methods of platform.QEMU imitate those of *qmp.QEMU, and the others let a test steer it.
type QEMU struct {
	hosts   *Hosts
	serial  *serial
	screen  *screen // nil: the VM has no screen
	dir     string
	id      int
	taps    []string
	locked  atomic.Bool
	presses atomic.Int32
	traits  hardware.Traits

	isExpendable atomic.Bool
	maxPause     atomic.Int64
	killDelay    atomic.Int64

	mu        sync.Mutex
	alive     bool
	hung      bool
	paused    bool
	halted    string   // the run state in which QEMU has paused the VM on its own
	tunnels   bool     // its NIC offers segmentation of tunnels
	broken    []string // devices that QEMU has given up
	looks     int
	accel     string // never changes
	machine   string // never changes
	memory    int64  // never changes
	cpus      int
	processor qmp.Processor
	state     string // the saved memory from which the VM resumed; "": it has booted
	subs      map[chan qmp.Event]bool
	died      chan struct{}
	report    string
	peer      *QEMU
	source    *QEMU // the QEMU from which this one was copied
	primary   bool
	stream    net.Conn
	listener  net.Listener
}

// Lives reports whether the QEMU has not ended.
func (v *QEMU) Lives() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.alive
}

func (v *QEMU) PID() int      { return os.Getpid() }
func (v *QEMU) Accel() string { return v.accel }

// MachineType returns the machine type. As in a real QEMU, pc is an alias.
func (v *QEMU) MachineType(context.Context) (string, error) {
	if v.machine == "pc" {
		return "pc-i440fx-7.2", nil
	}
	return v.machine, nil
}

// Size returns the VM's memory and its number of processors.
func (v *QEMU) Size(context.Context) (memory int64, cpus int, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.memory, v.cpus, nil
}

// RAM fails, because a fake has no memory. So nothing is sent ahead of a checkpoint.
func (v *QEMU) RAM(context.Context) (*qmp.RAM, error) { return nil, errors.New("a fake has no memory") }

// Plug gives the running VM this number of processors.
func (v *QEMU) Plug(cpus int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.cpus = cpus
}

// Machine returns the machine type that the QEMU was launched with.
func (v *QEMU) Machine() string      { return v.machine }
func (v *QEMU) Version() qmp.Version { return qmp.Version{Major: 7, Minor: 2} }

// State returns the saved memory that the QEMU was launched with; "" if the VM has booted.
func (v *QEMU) State() string { return v.state }

// SaveState writes a word in place of the VM's memory.
func (v *QEMU) SaveState(ctx context.Context, to io.Writer, still func(context.Context) error) (time.Duration, error) {
	_, err := io.WriteString(to, "memory")
	return 0, errors.Join(err, still(ctx))
}

// AgentSocket returns the usual path of the guest agent's socket.
func (v *QEMU) AgentSocket(context.Context) (string, error) {
	return filepath.Join(v.dir, qmp.FileAgent), nil
}

// BrokenDevices returns the devices that were passed to Break.
func (v *QEMU) BrokenDevices(context.Context) ([]string, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.looks++
	return slices.Clone(v.broken), nil
}

// Unanswered returns 0, because a fake that hangs fails each command at once.
func (v *QEMU) Unanswered() int { return 0 }

// Tend has nothing to do.
func (v *QEMU) Tend(context.Context) {}

// Monitor returns nil, because a fake has no block devices.
func (v *QEMU) Monitor() *qmp.Monitor { return nil }

// Stays returns false: the QEMU ends when the VM powers off.
func (v *QEMU) Stays() bool { return false }

// Confined returns empty texts.
func (v *QEMU) Confined() (how, why string) { return "", "" }

// OpenConsole has nothing to do: the console takes input from the start.
func (v *QEMU) OpenConsole(context.Context) error { return nil }

// Picture fails, as it does in QEMU for a VM without a screen.
func (v *QEMU) Picture(context.Context, string) error { return errors.New("there is no picture") }

// Process, Sockets, ForgetTap and Disown let colod give the QEMU up. It keeps running, and AdoptQEMU
// no longer finds it.
func (v *QEMU) Process() qmp.Process {
	p := qmp.Process{PID: v.PID()}
	p.Boot, _ = procstat.Boot()
	if s, err := procstat.Process(p.PID); err == nil {
		p.Start = s.Start
	}
	return p
}

// Sockets identifies the QEMU for ClaimQEMU.
func (v *QEMU) Sockets() qmp.Foreign {
	return qmp.Foreign{Monitor: fmt.Sprint(v.id), Tap: v.taps[0], MoreTaps: v.taps[1:]}
}
func (v *QEMU) ForgetTap(string) error { return nil }
func (v *QEMU) Disown() error {
	v.hosts.mu.Lock()
	defer v.hosts.mu.Unlock()
	delete(v.hosts.qemus, v.dir)
	return nil
}

// Looks returns how often BrokenDevices was called.
func (v *QEMU) Looks() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.looks
}

// Break has QEMU give up a device.
func (v *QEMU) Break(device string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.broken = append(v.broken, device)
}

// Tunnels reports whether the network card offers the segmentation of tunnels.
func (v *QEMU) Tunnels() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.tunnels
}

// Traits returns the traits that the QEMU was launched with.
func (v *QEMU) Traits() hardware.Traits { return v.traits }

// MarkExpendable sets the result of IsExpendable.
func (v *QEMU) MarkExpendable(on bool) error { v.isExpendable.Store(on); return nil }

// IsExpendable reports whether a host without memory would kill this QEMU first.
func (v *QEMU) IsExpendable() bool { return v.isExpendable.Load() }

// DelayKill makes Kill take some time, as it does for a QEMU with much memory.
func (v *QEMU) DelayKill(d time.Duration) { v.killDelay.Store(int64(d)) }

func (v *QEMU) Kill(context.Context) error {
	time.Sleep(time.Duration(v.killDelay.Load()))
	v.Die("signal: killed")
	return nil
}

// SetMaxPause sets the result of MaxPause.
func (v *QEMU) SetMaxPause(d time.Duration) { v.maxPause.Store(int64(d)) }

// MaxPause returns the bound on the pause at the end of a first copy.
func (v *QEMU) MaxPause() time.Duration { return time.Duration(v.maxPause.Load()) }

// BeforeLoad returns no preparation, as QEMU does for the machine type pc.
func (v *QEMU) BeforeLoad(context.Context) (func(context.Context) error, error) { return nil, nil }

// Processor returns the VM's processor; see SetProcessor.
func (v *QEMU) Processor(context.Context) (qmp.Processor, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.processor, nil
}

// SetProcessor changes the processor, as if an earlier colod or another program had launched the
// QEMU. colod asks for it when it finds or launches a QEMU.
func (v *QEMU) SetProcessor(p qmp.Processor) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.processor = p
}

// OfferTunnels changes the result of Tunnels, as if an earlier colod or another program had
// launched the QEMU.
func (v *QEMU) OfferTunnels(on bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.tunnels = on
}

func (v *QEMU) Events() (<-chan qmp.Event, func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	ch := make(chan qmp.Event, 1024)
	if !v.alive {
		close(ch)
		return ch, func() {}
	}
	v.subs[ch] = true
	return ch, func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		if v.subs[ch] {
			delete(v.subs, ch)
			close(ch)
		}
	}
}

// emit sends an event and returns its time.
func (v *QEMU) emit(name string, data any) time.Time {
	b, _ := json.Marshal(data)
	now := time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()
	for ch := range v.subs {
		ch <- qmp.Event{Name: name, Time: now, Data: b}
	}
	return now
}

func (v *QEMU) Died() <-chan struct{}   { return v.died }
func (v *QEMU) Exited() <-chan struct{} { return v.died }
func (v *QEMU) DeathReport() string     { return "fake VM ended: " + v.report }

// Hang keeps the QEMU from answering until Wake is called.
func (v *QEMU) Hang() { v.setHung(true) }

// Wake lets the QEMU answer again.
func (v *QEMU) Wake() { v.setHung(false) }

func (v *QEMU) setHung(hung bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.hung = hung
}

// Die ends the QEMU. Its peer in COLO sees the stream end.
func (v *QEMU) Die(report string) {
	v.mu.Lock()
	if !v.alive {
		v.mu.Unlock()
		return
	}
	v.alive, v.report = false, report
	subs := v.subs
	v.subs = nil
	for ch := range subs {
		close(ch)
	}
	close(v.died)
	v.mu.Unlock()
	v.serial.close()
	if v.screen != nil {
		v.screen.close()
	}
	v.breakStream()
}

func (v *QEMU) breakStream() {
	v.mu.Lock()
	s, l, peer := v.stream, v.listener, v.peer
	v.stream, v.listener, v.peer = nil, nil, nil
	v.mu.Unlock()
	if s != nil {
		s.Close()
	}
	if l != nil {
		l.Close()
	}
	if peer != nil {
		peer.mu.Lock()
		tell := peer.alive && peer.peer == v && !peer.primary
		peer.mu.Unlock()
		if tell {
			peer.emit(qmp.EventColoExit, map[string]string{"mode": "secondary", "reason": "error"})
		}
	}
}

func (v *QEMU) PrepareSecondary(_ context.Context, sock string) error {
	l, err := net.Listen("unix", sock)
	if err != nil {
		return err
	}
	v.mu.Lock()
	v.listener = l
	v.mu.Unlock()
	go func() {
		c, err := l.Accept()
		l.Close()
		if err != nil {
			return
		}
		line, err := bufio.NewReader(c).ReadString('\n')
		var id int
		if _, serr := fmt.Sscanf(line, "state of %d", &id); err != nil || serr != nil {
			c.Close()
			return
		}
		v.hosts.mu.Lock()
		p := v.hosts.all[id]
		v.hosts.mu.Unlock()
		v.mu.Lock()
		v.peer, v.source, v.primary, v.stream = p, p, false, c
		v.mu.Unlock()
		v.emit(qmp.EventResume, nil)
		_, _ = c.Write([]byte{0, 0, 0, 0}) // COLO's "ready"
	}()
	return nil
}

// Continues reports whether v is first, or descends from it by copies and without a boot.
func (v *QEMU) Continues(first *QEMU) bool {
	v.mu.Lock()
	source := v.source
	v.mu.Unlock()
	return v == first || source != nil && source.Continues(first)
}

func (v *QEMU) MakeCopyable(context.Context, func()) error { return nil }

func (v *QEMU) StartColo(ctx context.Context, sock string) (time.Time, error) {
	c, err := net.Dial("unix", sock)
	if err != nil {
		return time.Time{}, err
	}
	stop := context.AfterFunc(ctx, func() { c.Close() })
	defer stop()
	fmt.Fprintf(c, "state of %d\n", v.id)
	if _, err := c.Read(make([]byte, 4)); err != nil {
		c.Close()
		return time.Time{}, fmt.Errorf("migration failed: %w", err)
	}
	v.hosts.mu.Lock()
	var s *QEMU
	for _, x := range v.hosts.all {
		x.mu.Lock()
		if x.peer == v && x.alive {
			s = x
		}
		x.mu.Unlock()
	}
	v.hosts.mu.Unlock()
	if s == nil {
		c.Close()
		return time.Time{}, errors.New("no secondary")
	}
	v.mu.Lock()
	v.peer, v.primary, v.stream = s, true, c
	v.mu.Unlock()
	v.emit(qmp.EventStop, nil)
	return v.emit(qmp.EventResume, nil), nil
}

func (v *QEMU) FirstCopy() *qmp.FirstCopy       { return nil }
func (v *QEMU) FireCheckpoint(func(error)) bool { return false }
func (v *QEMU) PrimeCheckpoint()                {}
func (v *QEMU) QueryColo(context.Context) (qmp.ColoStatus, error) {
	return qmp.ColoStatus{Mode: "none"}, nil
}

func (v *QEMU) TriggerCheckpoint(context.Context) error {
	v.mu.Lock()
	s, hung := v.peer, v.hung
	v.mu.Unlock()
	if hung {
		return qmp.ErrNoReply
	}
	if s == nil || !s.Lives() {
		v.emit(qmp.EventColoExit, map[string]string{"mode": "primary", "reason": "error"})
		return nil
	}
	go func() {
		s.emit(qmp.EventStop, nil)
		v.emit(qmp.EventStop, nil)
		time.Sleep(time.Millisecond)
		s.emit(qmp.EventResume, nil)
		v.emit(qmp.EventResume, nil)
	}()
	return nil
}

func (v *QEMU) LostHeartbeat(context.Context) (time.Time, error) {
	v.mu.Lock()
	alive, hung := v.alive, v.hung
	v.mu.Unlock()
	if !alive || hung {
		return time.Time{}, qmp.ErrNoReply
	}
	v.breakStream()
	return time.Now(), nil
}

func (v *QEMU) ForgetColo(context.Context) error { return nil }

func (v *QEMU) QueryStatus(context.Context) (qmp.Status, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.hung || !v.alive {
		return qmp.Status{}, qmp.ErrNoReply
	}
	if v.halted != "" {
		return qmp.Status{Status: v.halted}, nil
	}
	if v.paused {
		return qmp.Status{Status: "paused"}, nil
	}
	return qmp.Status{Status: "running", Running: true}, nil
}

// Halt pauses the VM as QEMU does on its own, in one of its run states.
func (v *QEMU) Halt(state string) {
	v.mu.Lock()
	v.halted = state
	v.mu.Unlock()
	v.emit(qmp.EventStop, nil)
}

// Crash sends QEMU's report that the VM's operating system has crashed.
func (v *QEMU) Crash() { v.emit(qmp.EventPanicked, map[string]any{"action": "run"}) }

func (v *QEMU) SystemPowerdown(context.Context) error {
	v.presses.Add(1)
	if !v.locked.Load() {
		v.PowerOff()
	}
	return nil
}

// Presses is how often the power button was pressed.
func (v *QEMU) Presses() int { return int(v.presses.Load()) }

// Lock makes the VM ignore its power button, as Windows does while nobody is logged in.
func (v *QEMU) Lock() { v.locked.Store(true) }

// PowerOff imitates a VM that powers itself off.
func (v *QEMU) PowerOff() {
	v.emit(qmp.EventShutdown, map[string]any{"guest": true, "reason": "guest-shutdown"})
	v.Die("exit status 0")
}

func (v *QEMU) SystemReset(context.Context) error {
	v.emit(qmp.EventReset, map[string]any{"guest": false, "reason": "host-qmp-system-reset"})
	return nil
}

// Stop and Cont pause and resume the VM as an operator would, through colod or without it.
func (v *QEMU) Stop(context.Context) error {
	v.mu.Lock()
	v.paused = true
	v.mu.Unlock()
	v.emit(qmp.EventStop, nil)
	return nil
}

func (v *QEMU) Cont(context.Context) error {
	v.mu.Lock()
	v.paused, v.halted = false, ""
	v.mu.Unlock()
	v.emit(qmp.EventResume, nil)
	return nil
}

func (v *QEMU) TapFD(string) (*os.File, error) { return os.Open(os.DevNull) }
func (v *QEMU) Remove() error                  { return nil }
func (v *QEMU) Close() error                   { return nil }

var _ platform.QEMU = (*QEMU)(nil)
