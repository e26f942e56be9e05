// Package agent talks to the QEMU guest agent (qemu-ga) inside a VM, through the unix socket behind
// its virtio-serial port.
//
// A [Client] keeps one connection open and reads all the time, whether anybody asks something or
// not: in a protected VM both copies then have the same state of the port, and no answer is left in
// the device when a checkpoint comes.
//
// Each call has the time limit of its context, and only one is under way at a time. An agent that
// is absent, busy or frozen fails the call and delays nobody else. To make a consistent image of
// the VM's disks:
//
//	n, err := c.Freeze(ctx) // n file systems are frozen; after an error none is
//	defer c.Thaw(ctx)
package agent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"colod/internal/util/bounded"
	"colod/internal/util/termsafe"
)

// Port is the name by which an agent finds its port in the VM.
const Port = "org.qemu.guest_agent.0"

// ErrSilent says that no agent has answered: it is not installed, not started, or busy.
var ErrSilent = errors.New("the guest agent does not answer (in the VM: install and start qemu-guest-agent)")

// silence is ErrSilent with its cause: a deadline, or the end of the connection. Its message leaves
// the cause out, because that would not help an administrator.
type silence struct{ cause error }

func (s silence) Error() string   { return ErrSilent.Error() }
func (s silence) Unwrap() []error { return []error{ErrSilent, s.cause} }

// Error is the agent's own refusal of a command. Desc is as the VM wrote it; the method Error makes
// it safe to print.
type Error struct {
	Command string
	Class   string `json:"class"`
	Desc    string `json:"desc"`
}

func (e *Error) Error() string {
	return fmt.Sprintf("the guest agent refuses %s: %s", e.Command, termsafe.Foreign(e.Desc))
}

const (
	redial   = 200 * time.Millisecond // between two tries to connect
	maxReply = 256 << 10              // a VM may send anything: a longer line is skipped
	flush    = 0xff                   // no JSON has this byte: the agent forgets what it has read of a command, and marks its answer
)

// Client is the connection to one VM's agent. It is safe for use by many goroutines.
type Client struct {
	path   string
	turn   chan struct{} // holds the one token that a call needs
	cancel context.CancelFunc
	ended  chan struct{}

	isOptional bool                      // see NewOptional
	answered   atomic.Pointer[time.Time] // when the agent last gave a sign of life; nil: never

	mu   sync.Mutex
	link *link         // nil while there is no connection
	up   chan struct{} // closed when there is a connection
	late *advance      // an adjustment of the clock whose end is not known

	following sync.Mutex // held by whoever uses the setter
	setter    *setter    // the program in the VM that sets its clock (setter.go); nil: none
	started   time.Time  // when the last setter was started

	starting  sync.Mutex // held while [Client.Exec] starts a command
	processes sync.Map   // a PID to the *Process that has it, as far as this client knows
}

// link is one connection.
type link struct {
	conn    net.Conn
	lost    chan struct{} // closed at its end
	replies chan []byte   // the agent's lines while a call is under way
	asked   chan struct{} // holds a token while a call is under way
	isLarge atomic.Bool   // a reply of up to maxResult bytes is expected
}

// New connects to the socket at path, now and whenever it has lost the connection, until Close.
func New(path string) *Client {
	return NewDialing(path, func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "unix", path) })
}

// NewDialing is [New] with another way to connect. path is only for messages.
func NewDialing(path string, dial func(context.Context) (net.Conn, error)) *Client {
	ctx, cancel := context.WithCancel(context.Background())
	c := &Client{path: path, turn: make(chan struct{}, 1), cancel: cancel, ended: make(chan struct{}), up: make(chan struct{})}
	c.turn <- struct{}{}
	go c.keep(ctx, dial)
	return c
}

// NewOptional is [New] for a VM that need not have an agent.
func NewOptional(path string) *Client {
	c := New(path)
	c.isOptional = true
	return c
}

// IsOptional reports whether the VM need not have an agent, so that silence is no fault.
func (c *Client) IsOptional() bool { return c.isOptional }

// presence is how long an optional agent counts as present after an answer.
const presence = time.Minute

// IsAbsent reports whether the agent is optional, and has not answered lately. Callers then need
// not wait for it. One caller has to keep asking, at least twice a minute.
func (c *Client) IsAbsent() bool {
	at := c.answered.Load()
	return c.isOptional && (at == nil || time.Since(*at) > presence)
}

// Close ends the connection and every call.
func (c *Client) Close() {
	c.cancel()
	<-c.ended
}

// Connected reports whether QEMU has taken the connection. It says nothing of the agent.
func (c *Client) Connected() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link != nil
}

func (c *Client) keep(ctx context.Context, dial func(context.Context) (net.Conn, error)) {
	defer close(c.ended)
	for ctx.Err() == nil {
		conn, err := dial(ctx)
		if err != nil {
			_ = bounded.Sleep(ctx, redial)
			continue
		}
		l := &link{conn: conn, lost: make(chan struct{}), replies: make(chan []byte, 16), asked: make(chan struct{}, 1)}
		stop := context.AfterFunc(ctx, func() { conn.Close() })
		c.mu.Lock()
		c.link = l
		close(c.up)
		c.mu.Unlock()
		l.read(conn)
		c.mu.Lock()
		c.link, c.up = nil, make(chan struct{})
		c.mu.Unlock()
		close(l.lost)
		stop()
		conn.Close()
	}
}

// read takes all that the agent sends until the connection ends.
func (l *link) read(conn io.Reader) {
	r := bufio.NewReaderSize(conn, maxReply)
	for {
		line, err := r.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			line, err = l.readLong(r, line)
		}
		if err != nil {
			return
		}
		line = bytes.TrimSpace(line[bytes.LastIndexByte(line, flush)+1:])
		if len(line) == 0 || len(l.asked) == 0 {
			continue
		}
		select {
		case l.replies <- bytes.Clone(line):
		default: // the caller already has a queue full of lines that are no answer
		}
	}
}

// readLong reads the rest of a line that is longer than maxReply. It returns nil for the line,
// unless a command's output is expected and the line is within maxResult.
func (l *link) readLong(r *bufio.Reader, beginning []byte) (line []byte, err error) {
	line = bytes.Clone(beginning)
	for err = bufio.ErrBufferFull; errors.Is(err, bufio.ErrBufferFull); {
		var more []byte
		if more, err = r.ReadSlice('\n'); line != nil && l.isLarge.Load() && len(line) < maxResult {
			line = append(line, more...)
		} else {
			line = nil
		}
	}
	return line, err
}

// connection waits for a connection to the agent's socket.
func (c *Client) connection(ctx context.Context) (*link, error) {
	for {
		c.mu.Lock()
		l, up := c.link, c.up
		c.mu.Unlock()
		if l != nil {
			return l, nil
		}
		select {
		case <-up:
		case <-ctx.Done():
			return nil, fmt.Errorf("connect to the guest agent's socket %s: %w", c.path, ctx.Err())
		case <-c.ended:
			return nil, net.ErrClosed
		}
	}
}

// command is one command for the agent.
type command struct {
	name   string
	args   func() any // made when the command is sent; nil: none
	result any        // what the agent returns is decoded into it; may be nil
	sent   *time.Time // set to the moment when the command is sent; may be nil
	// late says that the command does no harm if the agent takes it up after the caller has gone.
	late bool
	// mute, if set, says that the agent answers only if it refuses, and is how long to wait for
	// that.
	mute time.Duration
	// isLarge says that the answer may be longer than maxReply.
	isLarge bool
}

// Run has the agent carry out a command of its protocol (qga/qapi-schema.json) and decodes what it
// returns into result, which may be nil.
func (c *Client) Run(ctx context.Context, name string, args, result any) error {
	cmd := command{name: name, result: result}
	if args != nil {
		cmd.args = func() any { return args }
	}
	return c.run(ctx, cmd)
}

func (c *Client) run(ctx context.Context, cmd command) error {
	return c.ask(ctx, cmd.late, []command{cmd}, func(l *link) error {
		if cmd.mute > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, cmd.mute)
			defer cancel()
		}
		err := l.answer(ctx, &cmd)
		if cmd.mute > 0 && errors.Is(err, ErrSilent) {
			return nil
		}
		return err
	})
}

// each has the agent carry out commands in one go, which may come late, and returns for each of
// them whether the agent refuses it.
func (c *Client) each(ctx context.Context, cmds ...command) (refused []error, err error) {
	refused = make([]error, len(cmds))
	return refused, c.ask(ctx, true, cmds, func(l *link) error {
		for i := range cmds {
			err := l.answer(ctx, &cmds[i])
			if no := (*Error)(nil); err != nil && !errors.As(err, &no) {
				return err
			}
			refused[i] = err
		}
		return nil
	})
}

// ask sends commands and calls answers to read the replies. If the commands must not come late, the
// agent first has to give a sign of life.
func (c *Client) ask(ctx context.Context, late bool, cmds []command, answers func(*link) error) error {
	select {
	case <-c.turn:
	case <-ctx.Done():
		return silence{ctx.Err()} // the agent has not answered the previous command
	case <-c.ended:
		return net.ErrClosed
	}
	defer func() { c.turn <- struct{}{} }()
	// The agent echoes this random number. Its answers to earlier commands come before the echo.
	id := rand.Int32()
	sync := fmt.Appendf([]byte{flush}, `{"execute":"guest-sync-delimited","arguments":{"id":%d}}`+"\n", id)
	if late {
		var err error
		if sync, err = appendAll(sync, cmds); err != nil {
			return err
		}
	}
	l, err := c.begin(ctx, sync)
	if err != nil {
		return err
	}
	defer l.end()
	l.isLarge.Store(len(cmds) > 0 && cmds[0].isLarge)
	for {
		m, err := l.reply(ctx)
		if err != nil {
			return err
		}
		if m.number(int64(id)) {
			c.answered.Store(new(time.Now()))
			break
		}
	}
	if !late {
		text, err := appendAll(nil, cmds)
		if err != nil {
			return err
		}
		if err := l.write(ctx, text); err != nil {
			return err
		}
	}
	return answers(l)
}

// answer reads what the agent returns to a command.
func (l *link) answer(ctx context.Context, cmd *command) error {
	m, err := l.reply(ctx)
	switch {
	case err != nil:
		return err
	case m.Error != nil:
		m.Error.Command = cmd.name
		return m.Error
	case cmd.result == nil:
		return nil
	}
	if err := json.Unmarshal(m.Return, cmd.result); err != nil {
		return fmt.Errorf("guest agent: %s: read its answer: %w", cmd.name, err)
	}
	return nil
}

// begin writes the first text of a call to the present connection, and to the next one if that has
// just ended.
func (c *Client) begin(ctx context.Context, text []byte) (*link, error) {
	for {
		l, err := c.connection(ctx)
		if err != nil {
			return nil, err
		}
		l.asked <- struct{}{}
		if err = l.write(ctx, text); err == nil {
			return l, nil
		}
		l.end()
		select {
		case <-l.lost:
		case <-ctx.Done():
			return nil, err
		}
	}
}

// end discards the agent's further answers to the call.
func (l *link) end() {
	l.isLarge.Store(false)
	<-l.asked
	for len(l.replies) > 0 {
		<-l.replies
	}
}

// appendAll adds the commands' lines to b.
func appendAll(b []byte, cmds []command) (_ []byte, err error) {
	for i := range cmds {
		if b, err = cmds[i].append(b); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// append adds the command's line to b.
func (cmd *command) append(b []byte) ([]byte, error) {
	m := struct {
		Execute   string `json:"execute"`
		Arguments any    `json:"arguments,omitempty"`
	}{Execute: cmd.name}
	if cmd.sent != nil {
		*cmd.sent = time.Now()
	}
	if cmd.args != nil {
		m.Arguments = cmd.args()
	}
	text, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("guest agent: %s: write its arguments: %w", cmd.name, err)
	}
	return append(append(b, text...), '\n'), nil
}

func (l *link) write(ctx context.Context, text []byte) error {
	t, _ := ctx.Deadline() // none: no limit
	if err := l.conn.SetWriteDeadline(t); err != nil {
		return silence{err}
	}
	if n, err := l.conn.Write(text); err != nil {
		if untouched := n == 0 && errors.Is(err, os.ErrDeadlineExceeded); !untouched {
			l.conn.Close() // the next command must not begin in the middle of this one
		}
		return silence{err}
	}
	return nil
}

type message struct {
	Return json.RawMessage `json:"return"`
	Error  *Error          `json:"error"`
}

// parse reads one line of the agent; ok is false for one that is no reply.
func parse(line []byte) (m message, ok bool) {
	if err := json.Unmarshal(line, &m); err != nil {
		return message{}, false
	}
	return m, m.Return != nil || m.Error != nil
}

// number reports whether the reply is this number.
func (m *message) number(want int64) bool {
	var n int64
	return m.Return != nil && json.Unmarshal(m.Return, &n) == nil && n == want
}

// reply waits for the agent's next reply. A reply that comes after the caller has given up counts
// as silence, so that the caller undoes the command.
func (l *link) reply(ctx context.Context) (message, error) {
	for {
		select {
		case line := <-l.replies:
			if err := ctx.Err(); err != nil {
				return message{}, silence{err}
			}
			if m, ok := parse(line); ok {
				return m, nil
			}
		case <-l.lost:
			return message{}, silence{io.ErrUnexpectedEOF}
		case <-ctx.Done():
			return message{}, silence{ctx.Err()}
		}
	}
}
