package qmp

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/qmptest"
)

// A primed command is carried out when it is fired, once, or with the next other one.
func TestPrimed(t *testing.T) {
	seen := make(chan string, 10)
	path := qmptest.Serve(t, qmptest.Greeting, func(c *qmptest.Conn, cmd qmptest.Command) {
		seen <- cmd.Name + string(cmd.Args)
		if cmd.Name == "refused" {
			_ = c.Fail(cmd, "GenericError", "not now")
			return
		}
		_ = c.Return(cmd, "")
	})
	ctx := testContext(t, 30*time.Second)
	m, err := Dial(ctx, path, nil)
	must.OK(t, err)
	defer m.Close()
	done := make(chan error, 10)
	fire := func() bool { return m.Fire(func(err error) { done <- err }) }
	if fire() {
		t.Error("fired what was not primed")
	}
	for i := range 3 {
		m.Prime("trigger", i)
		m.Prime("trigger", 100) // one at a time
		if len(seen) != 0 {
			t.Fatalf("QEMU carries out %s before its time", <-seen)
		}
		if !fire() || fire() {
			t.Fatal("a primed command is fired once")
		}
		must.OK(t, <-done)
		if got, want := <-seen, fmt.Sprint("trigger", i); got != want {
			t.Errorf("QEMU got %s, want %s", got, want)
		}
	}
	m.Prime("refused", nil)
	var e *Error
	if !fire() || !errors.As(<-done, &e) || e.Desc != "not now" {
		t.Errorf("outcome of a refused command: %v", e)
	}
	// Another command completes it, and what follows finds a sound connection.
	m.Prime("trigger", "x")
	must.OK(t, m.Run(ctx, "other", nil, nil))
	if fire() {
		t.Error("fired what was carried out already")
	}
	if !m.Send("stop", nil) {
		t.Error("an idle QEMU takes no command")
	}
	must.OK(t, m.Run(ctx, "last", nil, nil))
	var got []string
	for len(seen) > 0 {
		got = append(got, <-seen)
	}
	if want := []string{"refused", `trigger"x"`, "other", "stop", "last"}; !slices.Equal(got, want) {
		t.Errorf("QEMU got %q, want %q", got, want)
	}
	m.Prime("trigger", "lost")
	if !fire() {
		t.Error("not primed")
	}
	<-done
	m.Prime("trigger", "never")
	m.Close()
	if fire() || m.Send("stop", nil) {
		t.Error("a command over a closed connection")
	}
}

// lateConn is the connection of a busy host: each deadline passes before the write has begun.
type lateConn struct {
	*net.UnixConn
	full int // so many writes without a deadline find no room in the socket
}

func (c *lateConn) Write([]byte) (int, error) { return 0, os.ErrDeadlineExceeded }

func (c *lateConn) SyscallConn() (syscall.RawConn, error) {
	if c.full > 0 {
		c.full--
		return nil, syscall.EAGAIN
	}
	return c.UnixConn.SyscallConn()
}

// A command that was fired comes to its end by itself: nobody else speaks on that monitor.
func TestFireOnABusyMachine(t *testing.T) {
	path := qmptest.Serve(t, qmptest.Greeting, func(c *qmptest.Conn, cmd qmptest.Command) { _ = c.Return(cmd, "") })
	m, err := Dial(testContext(t, 30*time.Second), path, nil)
	must.OK(t, err)
	defer m.Close()
	m.tr.mu.Lock()
	conn := &lateConn{UnixConn: m.tr.conn.(*net.UnixConn)}
	m.tr.conn = conn
	m.tr.mu.Unlock()
	for full := range 4 {
		m.Prime("trigger", nil)
		m.tr.mu.Lock()
		conn.full = full
		m.tr.mu.Unlock()
		done := make(chan error, 1)
		if !m.Fire(func(err error) { done <- err }) {
			t.Fatal("not primed")
		}
		select {
		case err := <-done:
			must.OK(t, err)
		case <-time.After(20 * time.Second):
			t.Fatalf("after %d writes to a full socket QEMU never got the end of the command", full)
		}
	}
	m.tr.mu.Lock()
	defer m.tr.mu.Unlock()
	if m.tr.begin("stop", nil, 0) == nil {
		t.Error("an idle QEMU takes no command")
	}
}

// QEMU is not asked again while it owes an answer, and whoever waits for one learns that none will
// come.
func TestPrimedUnanswered(t *testing.T) {
	seen := make(chan string, 2)
	path := qmptest.Serve(t, qmptest.Greeting, func(_ *qmptest.Conn, cmd qmptest.Command) { seen <- cmd.Name })
	m, err := Dial(testContext(t, 30*time.Second), path, nil)
	must.OK(t, err)
	m.Prime("trigger", nil)
	done := make(chan error, 1)
	if !m.Fire(func(err error) { done <- err }) {
		t.Fatal("not primed")
	}
	m.Prime("trigger", nil)
	if m.Fire(func(error) { t.Error("asked again") }) {
		t.Error("fired while an answer is due")
	}
	if got := <-seen; got != "trigger" {
		t.Errorf("QEMU got %s", got)
	}
	m.Close()
	if err := <-done; !errors.Is(err, ErrClosed) {
		t.Errorf("outcome %v, want %v", err, ErrClosed)
	}
}
