package scale

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"colod/bench/rig"
	"colod/internal/lab"
	"colod/internal/workload/guest"
)

// probeEvery is the time from an answer to the next request.
const probeEvery = 10 * time.Millisecond

// exchange is one request of a probe.
type exchange struct{ sent, answered time.Time }

// probe is a client that asks the guest's echo service again and again over one connection.
type probe struct {
	conn       net.Conn
	quit, done chan struct{}
	exchanges  []exchange
	err        error
}

// startProbe returns when the guest has answered once. That answer does not count.
func startProbe(t *rig.TB, l *lab.Lab) *probe {
	conn, err := l.DialGuest(t.Context(), guest.PortEcho)
	t.Must(err)
	t.Cleanup(func() { conn.Close() })
	context.AfterFunc(t.Context(), func() { conn.Close() })
	p := &probe{conn: conn, quit: make(chan struct{}), done: make(chan struct{})}
	_, err = p.ask(0)
	t.Must(err)
	go p.run()
	return p
}

func (p *probe) run() {
	defer close(p.done)
	// The last request is sent after the end, so that a pause just before the end is always seen.
	for n, last := byte(1), false; !last; n++ {
		select {
		case <-p.quit:
			last = true
		case <-time.After(probeEvery):
		}
		var e exchange
		if e, p.err = p.ask(n); p.err != nil {
			return
		}
		p.exchanges = append(p.exchanges, e)
	}
}

func (p *probe) ask(n byte) (exchange, error) {
	e, b := exchange{sent: time.Now()}, []byte{n}
	_, err := p.conn.Write(b)
	if err == nil {
		_, err = io.ReadFull(p.conn, b)
	}
	if err != nil {
		return e, fmt.Errorf("the client's connection broke: %w", err)
	}
	if b[0] != n {
		return e, fmt.Errorf("the client sent %d and got %d", n, b[0])
	}
	e.answered = time.Now()
	return e, nil
}

// stop waits for the last answer, and returns all exchanges.
func (p *probe) stop(t *rig.TB) []exchange {
	close(p.quit)
	<-p.done
	p.conn.Close()
	t.Must(p.err)
	return p.exchanges
}

// longestWait is in ms.
func longestWait(all []exchange) float64 {
	e := findLongest(all)
	return milliseconds(e.answered.Sub(e.sent))
}

func findLongest(all []exchange) (longest exchange) {
	for _, e := range all {
		if e.answered.Sub(e.sent) > longest.answered.Sub(longest.sent) {
			longest = e
		}
	}
	return longest
}

// untilFirstAfter are the exchanges up to the first one that was sent after a time. If a VM was
// dead by then, they end with an answer of its successor.
func untilFirstAfter(all []exchange, at time.Time) []exchange {
	for i, e := range all {
		if e.sent.After(at) {
			return all[:i+1]
		}
	}
	return all
}
