package qmp

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"time"

	"colod/internal/sys/netconn"
)

// This file connects to QEMU's main monitor again when the connection is lost. A transport
// (transport.go) reads and writes the monitor's messages, and outlives its connections.

// reconnectWait is how long a lost connection is left alone before the next attempt.
const reconnectWait = 100 * time.Millisecond

// reconnect is how a transport whose connection is lost gets a new connection: the connection can
// end although QEMU lives, and its VM may be the only copy that is left.
type reconnect struct {
	dial func(context.Context) (net.Conn, error)
	gone <-chan struct{} // closed when QEMU has ended
}

// keepMonitor makes the main monitor's connection last as long as the process.
func (v *QEMU) keepMonitor() error {
	path, pid := v.reg.QMP, v.proc.pid
	dial := func(ctx context.Context) (net.Conn, error) {
		c, err := connect(ctx, path)
		if err != nil {
			return nil, err
		}
		if p, err := netconn.FindPeerPID(c); err != nil || p != pid {
			c.Close()
			return nil, fmt.Errorf("%w: %w", ErrNoQEMU, cmp.Or(err, fmt.Errorf("the monitor belongs to process %d", p)))
		}
		return c, nil
	}
	t := v.mon.tr
	t.mu.Lock()
	defer t.mu.Unlock()
	t.again = &reconnect{dial, v.proc.exited}
	return t.err // the connection may be lost already
}

// connectAgain returns the reader of the next connection, or nil when there will be none.
func (t *transport) connectAgain() *bufio.Reader {
	t.mu.Lock()
	again, lost := t.again, t.err
	t.mu.Unlock()
	if again == nil {
		return nil
	}
	for {
		select {
		case <-t.done:
			return nil
		case <-again.gone:
			t.close(lost)
			return nil
		case <-time.After(reconnectWait):
		}
		if r := t.connectOnce(again, lost); r != nil {
			return r
		}
	}
}

func (t *transport) connectOnce(again *reconnect, lost error) *bufio.Reader {
	ctx, cancel := context.WithTimeout(context.Background(), defaultTimeout)
	defer cancel()
	conn, err := again.dial(ctx)
	if err != nil {
		return nil
	}
	// The negotiation uses a temporary transport, so that nobody else uses the connection yet.
	next := &transport{conn: conn, events: t.events}
	r := bufio.NewReaderSize(conn, 64<<10)
	var now Status
	err = next.within(ctx, func() error {
		if err := next.negotiate(r); err != nil {
			return err
		}
		value, err := next.ask(r, "query-status", nil)
		if err != nil {
			return err
		}
		return json.Unmarshal(value, &now)
	})
	t.mu.Lock()
	if err != nil || t.again == nil { // closed meanwhile
		t.mu.Unlock()
		conn.Close()
		return nil
	}
	t.conn, t.err = conn, nil
	t.mu.Unlock()
	t.catchUp(now, lost)
	return r
}

// catchUp tells subscribers that the connection was lost, and whether the VM was stopped, or
// resumed, meanwhile.
func (t *transport) catchUp(s Status, lost error) {
	why, _ := json.Marshal(lost.Error()) // a string can always be marshalled
	t.events.publish(Event{Name: EventReconnected, Time: time.Now(), Data: why})
	switch last := t.events.newestRun(); {
	case s.Running && last.Name == EventStop:
		// A checkpoint covers what the VM sent before its RESUME. The time of that RESUME is not
		// known, so the event gets the earliest time possible.
		t.events.publish(Event{Name: EventResume, Time: last.Time})
	case !s.Running && s.Status != "inmigrate" && last.Name != EventStop:
		t.events.publish(Event{Name: EventStop, Time: time.Now()})
	}
}

// socket is the present connection.
func (t *transport) socket() net.Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.conn
}
