package console

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/host/platform"
	"colod/qmp"
)

// This file opens the serial console and the screen of a VM for people, on the primary's host only.
// The log is the file into which QEMU writes the console's output (console.go).

// QEMU is the QEMU process to whose console and screen people can connect.
type QEMU interface {
	platform.Serial
	PID() int
	Died() <-chan struct{}
	Gone() <-chan struct{} // closed when this host no longer manages the QEMU
	AwaitRun()             // returns when no checkpoint pauses the VM
}

// Options are what the console and the screen of a VM need from the VM's driver.
type Options struct {
	VM      string
	Dir     string // QEMU's run directory
	Screen  bool   // the VM is configured with a screen
	QEMU    func() QEMU
	Primary func() bool // reports whether the QEMU here is the primary
	Input   func()      // is called shortly after input that only the primary has received
	Log     zerolog.Logger
}

// VM is the serial console and the screen of a VM, whichever QEMU runs it on this host.
type VM struct {
	Options
	since atomic.Int64 // length of the log when the VM began to run here as primary
	due   atomic.Bool  // Input is about to be called
}

func New(o Options) *VM { return &VM{Options: o} }

// Console is the serial console of a VM whose primary runs on this host.
type Console struct {
	Dir   string // QEMU's run directory
	Since int64  // length of the log when the VM began to run here as primary

	attached
}

// attached ties a console or a screen to the QEMU with which it ends.
type attached struct{ qemu QEMU }

var (
	// ErrElsewhere says that the VM's primary does not run on this host.
	ErrElsewhere = errors.New("the VM's primary does not run on this host")
	// ErrNoScreen says that a VM has no screen.
	ErrNoScreen = errors.New("the VM has no screen")
)

// primary returns this host's QEMU if it is the primary, and otherwise [ErrElsewhere].
func (g *VM) primary() (QEMU, error) {
	qemu := g.QEMU()
	if qemu == nil || !g.Primary() {
		return nil, fmt.Errorf("VM %s: %w", g.VM, ErrElsewhere)
	}
	return qemu, nil
}

// Open returns the VM's serial console, ready for input. It returns [ErrElsewhere] if the primary
// is not on this host.
func (g *VM) Open(ctx context.Context) (*Console, error) {
	qemu, err := g.primary()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, platform.CheckTimeout)
	defer cancel()
	if err := qemu.OpenConsole(ctx); err != nil {
		return nil, err
	}
	return &Console{Dir: g.Dir, Since: g.since.Load(), attached: attached{qemu}}, nil
}

// Wait returns when QEMU has ended, when this host no longer manages it, or when ctx ends.
func (a attached) Wait(ctx context.Context) {
	select {
	case <-a.qemu.Died():
	case <-a.qemu.Gone():
	case <-ctx.Done():
	}
}

// PID returns QEMU's process ID.
func (a attached) PID() int { return a.qemu.PID() }

// Wait returns when the current QEMU has ended, when this host no longer manages it, or when ctx
// ends. Without a QEMU it returns at once.
func (g *VM) Wait(ctx context.Context) {
	if qemu := g.QEMU(); qemu != nil {
		attached{qemu}.Wait(ctx)
	}
}

// typedAfter is how long the secondary may lack what was typed.
const typedAfter = time.Second

// Typed notes that the primary has received input. The secondary has not, so Options.Input is
// called soon, and a checkpoint makes the two equal again.
func (g *VM) Typed() {
	if g.due.Swap(true) {
		return
	}
	time.AfterFunc(typedAfter, func() {
		g.due.Store(false)
		g.Input()
	})
}

// Begins notes the length of the log before the VM is started or adopted on this host.
func (g *VM) Begins() { g.since.Store(Size(g.Dir)) }

// Taken is called in a takeover. It makes this host's log continue that of the former primary.
func (g *VM) Taken() {
	if err := TakeOver(g.Dir); err != nil {
		g.Log.Warn().Err(err).Msg("the log of the VM's console has a gap")
	}
	g.Begins()
}

// Screen is a VNC connection to the screen and keyboard of a VM whose primary runs on this host.
type Screen struct {
	net.Conn
	attached
}

// Write passes on what a viewer sends. QEMU drops keys and clicks while the VM is paused, so Write
// waits for the end of a checkpoint.
func (s *Screen) Write(b []byte) (int, error) {
	s.qemu.AwaitRun()
	return s.Conn.Write(b)
}

// exitTime is how long QEMU may take to end after it has removed its sockets.
const exitTime = time.Second

// OpenScreen connects to the VM's screen. It returns [ErrElsewhere] if the primary is not on this
// host.
func (g *VM) OpenScreen(ctx context.Context) (*Screen, error) {
	qemu, err := g.primary()
	if err != nil {
		return nil, err
	}
	if !g.Screen {
		return nil, fmt.Errorf("%w. Shut %s down, set vm.screen to true on all hosts, and start it again", ErrNoScreen, g.VM)
	}
	var dial net.Dialer
	conn, err := dial.DialContext(ctx, "unix", qmp.Socket(g.Dir, qmp.FileScreen))
	if errors.Is(err, fs.ErrNotExist) {
		wait, cancel := context.WithTimeout(ctx, exitTime)
		defer cancel()
		if (attached{qemu}).Wait(wait); wait.Err() == nil {
			return nil, fmt.Errorf("VM %s: %w", g.VM, ErrElsewhere)
		}
		return nil, fmt.Errorf("%w: its QEMU was started without one. Shut %s down and start it again", ErrNoScreen, g.VM)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to the VM's screen: %w", err)
	}
	return &Screen{conn, attached{qemu}}, nil
}
