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

	"colod/coordinator/platform"
	"colod/qmp"
)

// VM is one that people can be connected with.
type VM interface {
	platform.Serial
	PID() int
	Died() <-chan struct{}
	Gone() <-chan struct{} // closed when it is no longer this node's
	AwaitRun()             // returns when no checkpoint pauses it
}

// Options are what the console and the screen of a guest know of its pair.
type Options struct {
	Pair    string
	Dir     string // of the VM
	Screen  bool   // the guest is configured with one
	VM      func() VM
	Primary func() bool // the VM here is the primary's
	Input   func()      // is called a moment after the primary's guest was given input that the secondary's was not
	Log     zerolog.Logger
}

// Guest is the serial console and the screen of a pair's guest.
type Guest struct {
	Options
	since atomic.Int64 // length of the log when the guest began to run here as primary
	due   atomic.Bool  // Input is about to be called
}

func New(o Options) *Guest { return &Guest{Options: o} }

// Console is the serial console of a guest whose primary runs on this node.
type Console struct {
	Dir   string // of the VM
	Since int64  // length of its log when the guest began to run here as primary

	attached
}

// attached is something of a guest that ends with its VM.
type attached struct{ vm VM }

var (
	// ErrElsewhere says that the guest's primary does not run on this node.
	ErrElsewhere = errors.New("the VM's primary does not run on this host")
	// ErrNoScreen says that a guest has none.
	ErrNoScreen = errors.New("the VM has no screen")
)

// primary is the primary's VM.
func (g *Guest) primary() (VM, error) {
	vm := g.VM()
	if vm == nil || !g.Primary() {
		return nil, fmt.Errorf("VM %s: %w", g.Pair, ErrElsewhere)
	}
	return vm, nil
}

// Open is the guest's serial console, with input. [ErrElsewhere] if its primary is not here.
func (g *Guest) Open(ctx context.Context) (*Console, error) {
	vm, err := g.primary()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, platform.CheckTimeout)
	defer cancel()
	if err := vm.OpenConsole(ctx); err != nil {
		return nil, err
	}
	return &Console{Dir: g.Dir, Since: g.since.Load(), attached: attached{vm}}, nil
}

// Wait returns when the VM has ended or is no longer this node's, or with ctx.
func (a attached) Wait(ctx context.Context) {
	select {
	case <-a.vm.Died():
	case <-a.vm.Gone():
	case <-ctx.Done():
	}
}

// PID is that of the VM.
func (a attached) PID() int { return a.vm.PID() }

// Wait returns when the VM that is here now has ended or is no longer this node's, or with ctx.
func (g *Guest) Wait(ctx context.Context) {
	if vm := g.VM(); vm != nil {
		attached{vm}.Wait(ctx)
	}
}

// typedAfter is how long the secondary's guest may lack what was typed.
const typedAfter = time.Second

// Typed says that the primary's guest was given input. The secondary's guest was not: a checkpoint soon makes up for that.
func (g *Guest) Typed() {
	if g.due.Swap(true) {
		return
	}
	time.AfterFunc(typedAfter, func() {
		g.due.Store(false)
		g.Input()
	})
}

// Begins notes how long the log is before the guest is started or found here.
func (g *Guest) Begins() { g.since.Store(Size(g.Dir)) }

// Taken continues the former primary's log with the guest's that is taken over.
func (g *Guest) Taken() {
	if err := TakeOver(g.Dir); err != nil {
		g.Log.Warn().Err(err).Msg("the log of the VM's console has a gap")
	}
	g.Begins()
}

// Screen is a connection with the screen and keyboard of a guest whose primary runs on this node, in VNC's protocol.
type Screen struct {
	net.Conn
	attached
}

// Write passes on what a viewer sends. QEMU drops keys and clicks of a guest that is paused, so they wait for the end of a checkpoint.
func (s *Screen) Write(b []byte) (int, error) {
	s.vm.AwaitRun()
	return s.Conn.Write(b)
}

// exitTime is how long QEMU may take to end after it has removed its sockets.
const exitTime = time.Second

// OpenScreen connects with the guest's screen. [ErrElsewhere] if its primary is not here.
func (g *Guest) OpenScreen(ctx context.Context) (*Screen, error) {
	vm, err := g.primary()
	if err != nil {
		return nil, err
	}
	if !g.Screen {
		return nil, fmt.Errorf("%w. Shut %s down, set vm.screen to true on all hosts, and start it again", ErrNoScreen, g.Pair)
	}
	var dial net.Dialer
	conn, err := dial.DialContext(ctx, "unix", qmp.Socket(g.Dir, qmp.FileScreen))
	if errors.Is(err, fs.ErrNotExist) {
		wait, cancel := context.WithTimeout(ctx, exitTime)
		defer cancel()
		if (attached{vm}).Wait(wait); wait.Err() == nil {
			return nil, fmt.Errorf("VM %s: %w", g.Pair, ErrElsewhere)
		}
		return nil, fmt.Errorf("%w: its QEMU was started without one. Shut %s down and start it again", ErrNoScreen, g.Pair)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to the VM's screen: %w", err)
	}
	return &Screen{conn, attached{vm}}, nil
}
