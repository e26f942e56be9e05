package qmp

import (
	"encoding/json"
	"errors"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file sends commands to QEMU with the least delay, above all the trigger of a checkpoint. The
// transport (transport.go) is the monitor's connection, and a call is a command that awaits its
// reply.

// Prime gives QEMU all of a command but its last byte. [Monitor.Fire] gives it that byte.
//
// QEMU's monitor reads its socket byte by byte, with seven system calls for each
// (monitor/monitor.c, monitor_can_read; seen with QEMU 7.2): 11 us a byte on a virtual machine, and
// so 1 ms for the command that triggers a checkpoint. Primed, the command begins 0.1 ms after it
// was asked for (our measurement, QEMU 7.2).
//
// Any other command on this monitor completes a primed command first: prime only what does no harm
// at any time, on a monitor that has little else to do. While a command is primed, or has been
// fired and not been answered, Prime does nothing.
func (m *Monitor) Prime(command string, args any) { m.tr.prime(command, args) }

// Fire completes the command that was primed. It reports false if none is primed. Else done is
// called with the outcome, when QEMU answers or the connection ends; it must not block, nor use
// this monitor.
func (m *Monitor) Fire(done func(error)) bool { return m.tr.fire(done) }

// Send gives QEMU a command and waits for nothing: neither for its turn, nor for the reply. It
// reports false if QEMU does not take it at once. QEMU carries out all commands of a monitor in
// their order.
func (m *Monitor) Send(command string, args any) bool { return m.tr.throw(command, args) }

// primed is a command that was written but for its end, which is the first thing in
// transport.unsent; or that was fired.
type primed struct {
	name  string
	call  *call
	fired bool
}

// writeAtOnce writes what fits the socket's buffer; needs t.mu. It uses no deadline, because on a
// busy host a short deadline passes before the write has begun.
func (t *transport) writeAtOnce(b []byte) (n int, err error) {
	socket, ok := t.conn.(syscall.Conn)
	if !ok {
		return 0, fmt.Errorf("the monitor's connection is no socket, but %T", t.conn)
	}
	raw, err := socket.SyscallConn()
	if err == nil {
		send := func(fd uintptr) { n, err = unix.SendmsgN(int(fd), b, nil, nil, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL) }
		if closed := raw.Control(send); closed != nil {
			return 0, closed
		}
	}
	if errors.Is(err, unix.EAGAIN) {
		return 0, nil
	}
	return n, err
}

// begin writes a command, without its last bytes if hold says so, and takes it back if QEMU takes
// nothing; needs t.mu.
func (t *transport) begin(name string, args any, hold int) *call {
	t.next++
	b, err := json.Marshal(command{Execute: name, Args: args, ID: t.next})
	if err != nil {
		return nil
	}
	n, err := t.writeAtOnce(b[:len(b)-hold])
	if err != nil {
		t.broken(err)
		return nil
	}
	if n == 0 {
		return nil
	}
	c := &call{id: t.next, c: make(chan reply, 1)}
	t.calls[c.id] = c
	t.unsent = b[n:]
	return c
}

func (t *transport) prime(name string, args any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err != nil || len(t.unsent) > 0 || t.primed != nil && t.calls[t.primed.call.id] != nil {
		return
	}
	t.primed = nil
	if c := t.begin(name, args, 1); c != nil {
		t.primed = &primed{name: name, call: c}
	}
}

func (t *transport) fire(done func(error)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.primed
	if t.err != nil || p == nil || p.fired {
		return false
	}
	p.fired = true
	began := time.Now()
	p.call.then = func(r reply) {
		switch {
		case r.err != nil:
			done(&Error{Command: p.name, Elapsed: time.Since(began), Cause: r.err})
		case r.fault != nil:
			done(&Error{Command: p.name, Class: r.fault.Class, Desc: r.fault.Desc, Elapsed: time.Since(began)})
		default:
			done(nil)
		}
	}
	if !t.end(p) {
		go t.endLater(p)
	}
	return true
}

// end writes the end of a command that was fired, and reports whether there is nothing left to do;
// needs t.mu. A full socket leaves it undone.
func (t *transport) end(p *primed) bool {
	if t.err != nil || t.primed != p || len(t.unsent) == 0 {
		return true // another command has completed it
	}
	n, err := t.writeAtOnce(t.unsent)
	t.unsent = t.unsent[n:]
	if err != nil {
		t.broken(err) // this gives the call its error
		return true
	}
	return len(t.unsent) == 0
}

// endLater goes on until the command is complete, or the connection ends.
func (t *transport) endLater(p *primed) {
	for done := false; !done; {
		time.Sleep(time.Millisecond)
		t.mu.Lock()
		done = t.end(p)
		t.mu.Unlock()
	}
}

func (t *transport) throw(name string, args any) bool {
	if !t.mu.TryLock() {
		return false // somebody waits for QEMU to read
	}
	defer t.mu.Unlock()
	return t.err == nil && len(t.unsent) == 0 && t.begin(name, args, 0) != nil
}
