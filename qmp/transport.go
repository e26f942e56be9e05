package qmp

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"colod/internal/util/termsafe"
)

// maxLine bounds one message of QEMU. The largest known one, the reply to query-qmp-schema, is
// about 0.2 MiB.
const maxLine = 16 << 20

// transport is the QMP wire: one JSON object per line each way, replies matched to commands by id
// (QEMU docs/interop/qmp-spec). One goroutine reads for the whole life of the connection and waits
// for nobody.
//
// go-qemu's monitor is not used, because an event can overwrite a reply there, and replies are
// matched only by order. It also lacks the out-of-band commands that free a blocked QEMU. A filter
// in front of it would itself be a whole transport.
type transport struct {
	conn    net.Conn
	version Version
	oob     bool
	events  *fanout
	done    chan struct{}

	mu     sync.Mutex
	calls  map[uint64]*call
	next   uint64
	unsent []byte // the rest of a command whose caller had no time to write it all, or that is primed
	primed *primed
	err    error      // why there is no connection
	again  *reconnect // nil: the transport ends with its connection
}

type call struct {
	id   uint64
	c    chan reply // buffered, exactly one reply
	late func()     // not nil when the caller gave up; called when the reply comes; must not block
	// then, if set, is given the reply in place of c. It must not block.
	then func(reply)
}

func (c *call) answer(r reply) {
	if c.then != nil {
		c.then(r)
		return
	}
	c.c <- r
}

type reply struct {
	value json.RawMessage
	fault *fault
	err   error
}

type fault struct {
	Class string `json:"class"`
	Desc  string `json:"desc"`
}

// message is any line of QEMU's.
type message struct {
	QMP *struct {
		Version struct {
			QEMU    struct{ Major, Minor, Micro int }
			Package string
		}
		Capabilities []string
	}
	Event     string
	Timestamp struct{ Seconds, Microseconds int64 }
	Data      json.RawMessage
	Return    json.RawMessage
	Error     *fault
	ID        *uint64
}

type command struct {
	Execute string `json:"execute,omitempty"`
	ExecOOB string `json:"exec-oob,omitempty"`
	Args    any    `json:"arguments,omitempty"`
	ID      uint64 `json:"id"`
}

// newTransport negotiates on conn and starts its reader. It takes conn over only when it succeeds.
func newTransport(ctx context.Context, conn net.Conn, events *fanout) (*transport, error) {
	t := &transport{conn: conn, events: events, done: make(chan struct{}), calls: make(map[uint64]*call)}
	r := bufio.NewReaderSize(conn, 64<<10)
	if err := t.within(ctx, func() error { return t.negotiate(r) }); err != nil {
		return nil, err
	}
	go t.serve(r)
	return t, nil
}

// within runs talk, the first exchange on a connection, and interrupts it when ctx ends.
func (t *transport) within(ctx context.Context, talk func() error) error {
	stop := context.AfterFunc(ctx, func() { t.conn.SetDeadline(time.Unix(1, 0)) })
	err := talk()
	if !stop() { // the deadline struck, whatever it interrupted
		err = fmt.Errorf("%w: another client may hold the monitor, or QEMU hangs", noReply(ctx))
	}
	return err
}

func (t *transport) negotiate(r *bufio.Reader) error {
	line, err := readLine(r)
	if err != nil {
		return fmt.Errorf("read greeting: %w", err)
	}
	var m message
	if err := json.Unmarshal(line, &m); err != nil || m.QMP == nil {
		return fmt.Errorf("not a QMP greeting: %.100q", line)
	}
	q := m.QMP.Version
	t.version = Version{Major: q.QEMU.Major, Minor: q.QEMU.Minor, Micro: q.QEMU.Micro, Package: q.Package}
	t.oob = slices.Contains(m.QMP.Capabilities, "oob")
	var args any
	if t.oob {
		args = map[string][]string{"enable": {"oob"}}
	}
	_, err = t.ask(r, "qmp_capabilities", args)
	return err
}

// ask runs a command before anybody else uses the connection.
func (t *transport) ask(r *bufio.Reader, name string, args any) (json.RawMessage, error) {
	b, err := json.Marshal(command{Execute: name, Args: args, ID: t.next})
	if err != nil {
		return nil, err
	}
	if _, err := t.conn.Write(append(b, '\n')); err != nil {
		return nil, fmt.Errorf("send %s: %w", name, err)
	}
	for {
		line, err := readLine(r)
		if err != nil {
			return nil, fmt.Errorf("read reply to %s: %w", name, err)
		}
		var m message
		if err := json.Unmarshal(line, &m); err != nil {
			return nil, fmt.Errorf("unreadable reply to %s: %.100q", name, line)
		}
		switch {
		case m.Event != "":
			t.publish(&m)
		case m.Error != nil:
			return nil, fmt.Errorf("%s refused: %s", name, termsafe.Foreign(m.Error.Desc))
		default:
			return m.Return, nil
		}
	}
}

// send registers and writes one command. The end of ctx ends a write that blocks, but never the
// connection: it may be the only hold on the only copy of a VM. A command of which a part is
// written is completed with the next command; a command that is not begun is taken back.
func (t *transport) send(ctx context.Context, name string, args any, oob bool) (*call, error) {
	cmd := command{Execute: name, Args: args}
	if oob {
		cmd.Execute, cmd.ExecOOB = "", name
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err != nil {
		return nil, t.err
	}
	t.next++
	cmd.ID = t.next
	b, err := json.Marshal(cmd)
	if err != nil {
		return nil, fmt.Errorf("marshal arguments: %w", err)
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%w: not sent, there was no time left", noReply(ctx))
	}
	c := &call{id: cmd.ID, c: make(chan reply, 1)}
	t.calls[c.id] = c
	before := len(t.unsent)
	b = append(append(t.unsent, b...), '\n')
	t.primed = nil         // this write completes the primed command
	d, _ := ctx.Deadline() // it may have passed by now
	t.conn.SetWriteDeadline(d)
	n, err := t.conn.Write(b)
	switch {
	case err == nil:
		t.unsent = nil
	case !errors.Is(err, os.ErrDeadlineExceeded):
		delete(t.calls, c.id)
		return nil, t.broken(err)
	case n <= before:
		delete(t.calls, c.id)
		t.unsent = b[n:before:before]
		return nil, fmt.Errorf("%w: not sent, QEMU takes no command", noReply(ctx))
	default:
		t.unsent = b[n:]
	}
	return c, nil
}

// broken ends the connection after a write that failed; needs t.mu.
func (t *transport) broken(err error) error {
	err = fmt.Errorf("%w: write: %w", ErrClosed, err)
	t.fail(err)
	return err
}

// abandon gives a call up and has late called when its reply comes after all; false means that the
// reply is already in c.c.
func (t *transport) abandon(c *call, late func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, pending := t.calls[c.id]
	if pending {
		c.late = late
	}
	return pending
}

// serve reads for the whole life of the transport.
func (t *transport) serve(r *bufio.Reader) {
	for r != nil {
		t.lose(t.read(r))
		r = t.connectAgain()
	}
}

// read returns why the connection has ended, or is of no use any more.
func (t *transport) read(r *bufio.Reader) error {
	for {
		line, err := readLine(r)
		if err != nil {
			if errors.Is(err, io.EOF) {
				return fmt.Errorf("%w by QEMU", ErrClosed)
			}
			return fmt.Errorf("%w: %w", ErrClosed, err)
		}
		var m message
		if err := json.Unmarshal(line, &m); err != nil {
			return fmt.Errorf("%w: unreadable message %.100q: %w", ErrClosed, line, err)
		}
		switch {
		case m.Event != "":
			t.publish(&m)
		case m.ID != nil:
			t.answer(&m)
		case m.Error != nil:
			// Without an id QEMU could not parse what we sent: no command can be trusted any more.
			return fmt.Errorf("%w: QEMU could not read a command: %s", ErrClosed, termsafe.Foreign(m.Error.Desc))
		}
	}
}

func (t *transport) publish(m *message) {
	t.events.publish(Event{
		Name: m.Event,
		Time: time.Unix(m.Timestamp.Seconds, m.Timestamp.Microseconds*1000),
		Data: m.Data,
	})
}

func (t *transport) answer(m *message) {
	t.mu.Lock()
	c := t.calls[*m.ID]
	delete(t.calls, *m.ID)
	defer t.mu.Unlock()
	if c == nil {
		return
	}
	c.answer(reply{value: m.Return, fault: m.Error})
	if c.late != nil {
		c.late()
	}
}

func (t *transport) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.err
}

// close ends the transport.
func (t *transport) close(err error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.again = nil
	cerr := t.fail(err)
	t.over()
	return cerr
}

// lose ends the connection after an error. The transport may connect again.
func (t *transport) lose(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.fail(err)
}

// fail is lose for a caller that holds t.mu.
func (t *transport) fail(err error) error {
	if t.err != nil {
		return nil
	}
	t.err = err
	cerr := t.conn.Close()
	for id, c := range t.calls {
		delete(t.calls, id)
		c.answer(reply{err: err})
		if c.late != nil {
			c.late()
		}
	}
	t.unsent, t.primed = nil, nil
	if t.again == nil {
		t.over()
	}
	return cerr
}

// over signals that no connection follows; needs t.mu.
func (t *transport) over() {
	select {
	case <-t.done:
	default:
		t.events.close(t.err)
		close(t.done)
	}
}

// readLine returns the next non-empty line in memory of its own.
func readLine(r *bufio.Reader) ([]byte, error) {
	var long []byte
	for {
		part, err := r.ReadSlice('\n')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			if len(part)+len(long) > 0 && errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
		long = append(long, part...)
		if len(long) > maxLine {
			return nil, fmt.Errorf("message over %d bytes", maxLine)
		}
		if err != nil {
			continue
		}
		if line := bytes.TrimSpace(long); len(line) > 0 {
			return line, nil
		}
		long = long[:0]
	}
}
