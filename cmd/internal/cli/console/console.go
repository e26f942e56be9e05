// Package console connects a terminal with a VM's serial console, and VNC viewers with its
// screen. Both follow the primary through a takeover.
package console

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/charmbracelet/x/term"

	"colod/coordinator/api"
	"colod/coordinator/client"
)

// VM is the VM whose console is wanted, and the output of the command.
type VM struct {
	Daemon   client.Socket
	Name     string
	Out, Err io.Writer
}

// PrintLog prints the log of the VM's output. For a terminal it removes control sequences,
// because a terminal answers some of them as if the user had typed.
func (g *VM) PrintLog(ctx context.Context, toTerminal bool) error {
	if !toTerminal {
		return client.MarkUnreachable(g.Daemon.NewClient().ConsoleLog(ctx, g.Name, g.Out))
	}
	var b bytes.Buffer
	if err := g.Daemon.NewClient().ConsoleLog(ctx, g.Name, &b); err != nil {
		return client.MarkUnreachable(err)
	}
	_, err := io.WriteString(g.Out, StripControls(b.String()))
	return err
}

// QuietTimeout is how long a session lasts without output, after the end of an input that is no
// terminal. Tests change it.
var QuietTimeout = time.Second

const (
	escapeKey        = 0x1d    // Ctrl-], as of telnet and virsh
	recentBytes      = 2 << 10 // bytes of earlier lines shown at first
	retryInterval    = 200 * time.Millisecond
	noticeDelay      = 3 * time.Second // of a lost console, until a terminal shows a notice
	reconnectTimeout = 2 * time.Minute // of a lost console, until a session without a terminal fails
)

// Attach connects in and Out with the VM's serial console, and reconnects after a takeover. If
// in is a terminal, it is in raw mode until the user leaves.
func (g *VM) Attach(ctx context.Context, in io.Reader) error {
	s := session{VM: g, typed: make(chan []byte, 256), left: make(chan struct{})}
	f, ok := in.(*os.File)
	s.tty = ok && term.IsTerminal(f.Fd())
	ctx = api.WithContactNotice(ctx, func(isLost bool) { s.printNotice("%s", client.DescribeContact(isLost)) })
	recent := 0
	if s.tty {
		recent = recentBytes
	}
	conn, err := g.Daemon.NewClient().Console(ctx, g.Name, recent, api.ConsolePlace{})
	if err != nil {
		return client.MarkUnreachable(fmt.Errorf("console of %s: %w", g.Name, err))
	}
	if s.tty {
		// A terminal that is closed ends the command, too.
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGQUIT)
		defer stop()
		s.printNotice("console of %s on host %s; press Ctrl-] to leave", g.Name, conn.Node())
		was, err := term.MakeRaw(f.Fd())
		if err != nil {
			conn.Close()
			return fmt.Errorf("take over the terminal: %w", err)
		}
		defer func() {
			_, _ = io.WriteString(g.Out, s.screen.resetSequence())
			_ = term.Restore(f.Fd(), was) // fails when the terminal is gone
			fmt.Fprintln(g.Err)
		}()
	}
	go s.readInput(in)
	return s.run(ctx, conn)
}

// session is one user or program at a VM's console.
type session struct {
	*VM
	tty    bool
	screen terminalState

	typed  chan []byte   // closed at the end of the input
	left   chan struct{} // closed when the user leaves
	unsent []byte        // taken from typed, and not sent yet
}

// printNotice writes a line of colod between the VM's lines. A raw terminal needs the carriage
// return.
func (s *session) printNotice(format string, args ...any) {
	end := "\n"
	if s.tty {
		end = "\r\n"
	}
	fmt.Fprintf(s.Err, "colod: "+format+end, args...)
}

// readInput queues the input for the VM. On a terminal it drops keys when the queue is full, so
// that the user can still leave a VM that does not read.
func (s *session) readInput(in io.Reader) {
	b := make([]byte, 4096)
	for {
		n, err := in.Read(b)
		keys := bytes.Clone(b[:n])
		if !s.tty {
			if n > 0 {
				s.typed <- keys
			}
			if err != nil {
				close(s.typed)
				return
			}
			continue
		}
		found := bytes.Contains(keys, []byte{escapeKey})
		if found || err != nil {
			close(s.left)
			return
		}
		select {
		case s.typed <- keys:
		default:
		}
	}
}

// run relays the console from one primary to the next, until the session ends.
func (s *session) run(ctx context.Context, conn *api.Console) error {
	for {
		if s.relay(ctx, conn) {
			return nil
		}
		next, err := s.reconnect(ctx, conn.Place())
		switch {
		case errors.Is(err, api.ErrShutDown):
			s.printNotice("%v", err)
			return nil
		case err != nil:
			return client.MarkUnreachable(fmt.Errorf("console of %s: %w", s.Name, err))
		case next == nil:
			return nil
		}
		conn = next
		s.printNotice("the console of %s continues on host %s", s.Name, conn.Node())
	}
}

// relay copies output and input until the connection ends. over reports that the session has ended
// too.
func (s *session) relay(ctx context.Context, conn *api.Console) (over bool) {
	printed, sent, stop := make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer conn.Close()
	defer close(stop)
	lost := make(chan struct{})
	wg.Go(func() {
		defer close(lost)
		s.copyOutput(conn, printed)
	})
	wg.Go(func() {
		if s.sendInput(conn, stop) {
			close(sent)
		}
	})
	var quiet <-chan time.Time
	for {
		select {
		case <-lost:
			return false
		case <-s.left:
			return true
		case <-ctx.Done():
			return true
		case <-quiet:
			return true
		case <-sent:
			sent = nil
			quiet = time.After(QuietTimeout)
		case <-printed:
			if quiet != nil {
				quiet = time.After(QuietTimeout)
			}
		}
	}
}

// copyOutput writes the VM's output, and signals each piece on printed.
func (s *session) copyOutput(conn *api.Console, printed chan<- struct{}) {
	earlier := make([]byte, conn.Recent)
	if _, err := io.ReadFull(conn, earlier); err != nil {
		return
	}
	_, _ = io.WriteString(s.Out, StripControls(string(earlier)))
	b := make([]byte, 32<<10)
	for {
		n, err := conn.Read(b)
		s.screen.observe(b[:n])
		if _, werr := s.Out.Write(b[:n]); err != nil || werr != nil {
			return
		}
		select {
		case printed <- struct{}{}:
		default:
		}
	}
}

// sendInput sends the queued input until the connection ends. It reports whether all of the input
// was sent.
func (s *session) sendInput(conn io.Writer, stop <-chan struct{}) (all bool) {
	for {
		for len(s.unsent) > 0 {
			n, err := conn.Write(s.unsent)
			s.unsent = s.unsent[n:]
			if err != nil {
				return false
			}
		}
		select {
		case keys, ok := <-s.typed:
			if !ok {
				return true
			}
			s.unsent = keys
		case <-stop:
			return false
		}
	}
}

// reconnect opens the console again at the place where it was lost. It returns nil if the user has
// left.
func (s *session) reconnect(ctx context.Context, place api.ConsolePlace) (*api.Console, error) {
	began, told := time.Now(), false
	for {
		conn, err := s.connect(ctx, place)
		silent := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, api.ErrLostContact)
		switch {
		case err == nil:
			return conn, nil
		case ctx.Err() != nil, errors.Is(err, context.Canceled):
			return nil, nil
		case !errors.Is(err, api.ErrNotNow) && !errors.Is(err, api.ErrUnreachable) && !silent, !s.tty && time.Since(began) > reconnectTimeout:
			return nil, client.ExplainTimeout(err)
		case !told && s.tty && time.Since(began) > noticeDelay:
			s.printNotice("the console is disconnected and will reconnect: %v", client.ExplainTimeout(err))
			told = true
		}
		select {
		case <-s.left:
			return nil, nil
		case <-ctx.Done():
			return nil, nil
		case <-time.After(retryInterval):
		}
	}
}

// connect opens the console once. It gives up when the user leaves or the daemon seems to hang.
func (s *session) connect(ctx context.Context, place api.ConsolePlace) (*api.Console, error) {
	ctx, cancel := context.WithTimeout(ctx, client.AnswerTimeout)
	defer cancel()
	go func() {
		select {
		case <-s.left:
			cancel()
		case <-ctx.Done():
		}
	}()
	return s.Daemon.NewClient().Console(ctx, s.Name, 0, place)
}
