package cli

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

	"github.com/charmbracelet/x/ansi"
	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"

	"colod/coordinator/api"
)

func (c *cli) consoleCommand() *cobra.Command {
	var log bool
	cmd := &cobra.Command{
		Use:   "console [PAIR]",
		Short: "Use a guest's serial console",
		Long: `Console connects your terminal to the guest's first serial port. Run it on either host:
colod finds the primary. The console begins with the last lines that the guest printed.
Press Ctrl-] to leave.

After a takeover, the console continues on the new primary, and one line says so.

Several people can use a console at the same time. All see the same output, and all can
type.

Without a terminal, console sends its standard input to the guest. It exits when the
input has ended and the guest has printed nothing for a second.

With --log, it prints the log of the guest's output and exits.`,
		Example: `  colod console web1
  colod console web1 --log
  echo reboot | colod console web1`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if c.json {
				return usageError(errors.New("a console is text; omit --json"))
			}
			ctx := cmd.Context()
			name, err := c.answeringPair(ctx, args)
			if err != nil {
				return err
			}
			if log {
				return c.consoleLog(ctx, name)
			}
			return c.console(ctx, name, cmd.InOrStdin())
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&log, "log", false, "print the log of the guest's output and exit")
	return cmd
}

// consoleLog prints the log: to a terminal without what would control it, such as a question that the terminal answers as if
// it were typed.
func (c *cli) consoleLog(ctx context.Context, name string) error {
	if !c.terminal() {
		return reached(c.client().ConsoleLog(ctx, name, c.out))
	}
	var b bytes.Buffer
	if err := c.client().ConsoleLog(ctx, name, &b); err != nil {
		return reached(err)
	}
	_, err := io.WriteString(c.out, plainText(b.String()))
	return err
}

// plainText leaves out of what a guest printed earlier all that would control the terminal.
func plainText(s string) string {
	return string(bytes.Map(func(r rune) rune {
		if r < ' ' && r != '\n' && r != '\r' && r != '\t' && r != '\b' || 0x7f <= r && r < 0xa0 {
			return -1
		}
		return r
	}, []byte(ansi.Strip(s))))
}

const (
	escapeKey      = 0x1d        // Ctrl-], as of telnet and virsh
	consoleRecent  = 2 << 10     // bytes of earlier lines shown at first
	consoleQuiet   = time.Second // without output, after the end of an input that is no terminal
	consoleAgain   = 200 * time.Millisecond
	consolePatient = 3 * time.Second // until a person is told that there is no console at present
	consoleLost    = 2 * time.Minute // until a program is
)

// console connects standard input and output with the guest's console.
func (c *cli) console(ctx context.Context, name string, in io.Reader) error {
	s := consoleSession{cli: c, name: name, typed: make(chan []byte, 256), left: make(chan struct{})}
	f, ok := in.(*os.File)
	s.tty = ok && term.IsTerminal(f.Fd())
	recent := 0
	if s.tty {
		recent = consoleRecent
	}
	conn, err := c.client().Console(ctx, name, recent, api.ConsolePlace{})
	if err != nil {
		return reached(fmt.Errorf("console of %s: %w", name, err))
	}
	if s.tty {
		// A terminal that is closed ends the command, too.
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGQUIT)
		defer stop()
		s.say("console of %s on node %s; press Ctrl-] to leave", name, conn.Node())
		was, err := term.MakeRaw(f.Fd())
		if err != nil {
			conn.Close()
			return fmt.Errorf("take over the terminal: %w", err)
		}
		defer func() {
			_, _ = io.WriteString(c.out, s.screen.reset())
			_ = term.Restore(f.Fd(), was) // fails when the terminal is gone
			fmt.Fprintln(c.err)
		}()
	}
	go s.read(in)
	return s.run(ctx, conn)
}

// consoleSession is a person or a program at a guest's console.
type consoleSession struct {
	*cli
	name   string
	tty    bool
	screen screenState

	typed  chan []byte   // closed at the end of the input
	left   chan struct{} // closed when a person has had enough
	unsent []byte        // taken from typed, and not sent yet
}

// say writes a line of ours between the guest's. A raw terminal needs the return.
func (s *consoleSession) say(format string, args ...any) {
	end := "\n"
	if s.tty {
		end = "\r\n"
	}
	fmt.Fprintf(s.err, "colod: "+format+end, args...)
}

// read takes what is typed. A guest that does not read must not keep a person from leaving: then keys are lost.
func (s *consoleSession) read(in io.Reader) {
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
		i := bytes.IndexByte(keys, escapeKey)
		if i >= 0 || err != nil {
			close(s.left)
			return
		}
		select {
		case s.typed <- keys:
		default:
		}
	}
}

// run keeps the session, from one primary to the next.
func (s *consoleSession) run(ctx context.Context, conn *api.Console) error {
	for {
		if s.attend(ctx, conn) {
			return nil
		}
		next, err := s.again(ctx, conn.Place())
		switch {
		case errors.Is(err, api.ErrShutDown):
			s.say("%v", err)
			return nil
		case err != nil:
			return reached(fmt.Errorf("console of %s: %w", s.name, err))
		case next == nil:
			return nil
		}
		conn = next
		s.say("the console of %s continues on node %s", s.name, conn.Node())
	}
}

// attend carries what is printed and typed until the connection ends. over says that the session has ended, too.
func (s *consoleSession) attend(ctx context.Context, conn *api.Console) (over bool) {
	printed, sent, stop := make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer conn.Close()
	defer close(stop)
	lost := make(chan struct{})
	wg.Go(func() {
		defer close(lost)
		s.print(conn, printed)
	})
	wg.Go(func() {
		if s.send(conn, stop) {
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
			quiet = time.After(consoleQuiet)
		case <-printed:
			if quiet != nil {
				quiet = time.After(consoleQuiet)
			}
		}
	}
}

// print writes what the guest prints, and tells of each piece.
func (s *consoleSession) print(conn *api.Console, printed chan<- struct{}) {
	earlier := make([]byte, conn.Recent)
	if _, err := io.ReadFull(conn, earlier); err != nil {
		return
	}
	_, _ = io.WriteString(s.out, plainText(string(earlier)))
	b := make([]byte, 32<<10)
	for {
		n, err := conn.Read(b)
		s.screen.see(b[:n])
		if _, werr := s.out.Write(b[:n]); err != nil || werr != nil {
			return
		}
		select {
		case printed <- struct{}{}:
		default:
		}
	}
}

// send types until the connection ends. It reports whether all of the input was sent.
func (s *consoleSession) send(conn io.Writer, stop <-chan struct{}) (all bool) {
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

// again opens the console again, from where it was lost. It returns nil if nobody wants it any more.
func (s *consoleSession) again(ctx context.Context, place api.ConsolePlace) (*api.Console, error) {
	began, told := time.Now(), false
	for {
		conn, err := s.open(ctx, place)
		silent := errors.Is(err, context.DeadlineExceeded)
		switch {
		case err == nil:
			return conn, nil
		case ctx.Err() != nil, errors.Is(err, context.Canceled):
			return nil, nil
		case !errors.Is(err, api.ErrNotNow) && !errors.Is(err, api.ErrUnreachable) && !silent, !s.tty && time.Since(began) > consoleLost:
			return nil, answered(err)
		case !told && s.tty && time.Since(began) > consolePatient:
			s.say("the console is disconnected and will reconnect: %v", answered(err))
			told = true
		}
		select {
		case <-s.left:
			return nil, nil
		case <-ctx.Done():
			return nil, nil
		case <-time.After(consoleAgain):
		}
	}
}

// open asks for the console, until a person leaves or the daemon seems to hang.
func (s *consoleSession) open(ctx context.Context, place api.ConsolePlace) (*api.Console, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	go func() {
		select {
		case <-s.left:
			cancel()
		case <-ctx.Done():
		}
	}()
	return s.client().Console(ctx, s.name, 0, place)
}

// screenState knows what a program on the guest has done to the terminal that would last after the end.
type screenState struct {
	last      []byte // end of what was seen: a sequence may come in pieces
	touched   bool
	alternate bool
}

func (s *screenState) see(b []byte) {
	seen := append(s.last, b...)
	s.touched = s.touched || bytes.Contains(seen, []byte("\x1b["))
	on, off := bytes.LastIndex(seen, []byte("\x1b[?1049h")), bytes.LastIndex(seen, []byte("\x1b[?1049l"))
	if on != off {
		s.alternate = on > off
	}
	s.last = bytes.Clone(seen[max(0, len(seen)-len("\x1b[?1049")):])
}

// reset is what gives the terminal back as it was: the usual screen, colours, cursor, and keys; no reports of the mouse or of
// pasted text (xterm control sequences).
func (s *screenState) reset() string {
	if !s.touched {
		return ""
	}
	r := "\x1b[0m\x1b[?25h\x1b[?1l\x1b>\x1b[?1000l\x1b[?1002l\x1b[?1003l\x1b[?1006l\x1b[?2004l"
	if s.alternate {
		r = "\x1b[?1049l" + r
	}
	return r
}
