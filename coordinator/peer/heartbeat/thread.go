package heartbeat

import (
	"fmt"
	"net/netip"
	"time"

	"colod/internal/sys/pollset"
)

// This file passes the calls of a Service (service.go) to the heartbeat thread, whose loop is in
// loop_linux.go. A peer is another host. Service documents the operations, under the same names.

// settings are the checked options.
type settings struct {
	Listen            []netip.AddrPort
	Interval, Timeout time.Duration
	// Feed is how long the thread may go without a call of feed before it stops sending heartbeats;
	// 0: for ever. So a colod that hangs looks dead to its peers, even if the thread runs in a
	// separate process.
	Feed time.Duration
}

// thread is the handle on the heartbeat thread. It implements backend: other goroutines call its
// methods, which run their work on that thread.
type thread struct {
	settings
	own   bool // this process exists only for the heartbeats
	emit  func(Event)
	start time.Time
	is    info

	calls *pollset.Calls
	loop  *loop         // only the heartbeat thread uses it
	done  chan struct{} // the thread has ended
}

// startThread starts the heartbeat thread. own says that this process exists only for the
// heartbeats, so that the loop may run on any of its threads.
func startThread(set settings, own bool, emit func(Event)) (*thread, error) {
	calls, err := pollset.NewCalls()
	if err != nil {
		return nil, err
	}
	t := &thread{settings: set, own: own, emit: emit, start: time.Now(), calls: calls, done: make(chan struct{})}
	ready := make(chan error, 1)
	go t.run(ready)
	if err := <-ready; err != nil {
		<-t.done
		return nil, err
	}
	return t, nil
}

func (t *thread) info() info { return t.is }

func (t *thread) addPeer(name string, addrs []netip.AddrPort) error {
	return t.call(func(l *loop) error { return l.addPeer(name, addrs) })
}

func (t *thread) removePeer(name string) error {
	return t.call(func(l *loop) error { l.removePeer(name); return nil })
}

func (t *thread) expect(peer string, k Keys) error {
	return t.call(func(l *loop) error { return l.expect(peer, k) })
}

func (t *thread) use(peer string, k Keys) error {
	return t.call(func(l *loop) error { return l.use(peer, k) })
}

func (t *thread) look(peer string) (v view, err error) {
	err = t.call(func(l *loop) error { v = l.view(peer); return nil })
	return v, err
}

// feed notes that colod, which the thread serves, still runs.
func (t *thread) feed() { t.post(func(l *loop) { l.fed = l.now() }) }

func (t *thread) close() {
	t.calls.Close()
	<-t.done
}

func (t *thread) post(fn func(*loop)) bool { return t.calls.Post(func() { fn(t.loop) }) }

func (t *thread) call(fn func(*loop) error) error {
	ch := make(chan error, 1)
	if !t.post(func(l *loop) { ch <- fn(l) }) {
		return ErrClosed
	}
	select {
	case err := <-ch:
		return err
	case <-t.done:
		select {
		case err := <-ch:
			return err
		default:
			return fmt.Errorf("%w meanwhile", ErrClosed)
		}
	}
}
