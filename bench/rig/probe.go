package rig

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/guest"
)

// This file is the client whose waits the benchmarks measure.

// probeEvery is the time from an answer to the next request.
const probeEvery = 10 * time.Millisecond

// Exchange is one request of a probe.
type Exchange struct{ Sent, Answered time.Time }

// Probe is a client that asks the VM's echo service again and again over one connection.
type Probe struct {
	conn       net.Conn
	rest       time.Duration // from an answer to the next request
	sizes      []int         // of the requests, chosen at random
	quit, done chan struct{}
	exchanges  []Exchange
	err        error
}

// StartProbe returns when the VM has answered once. That answer does not count.
func StartProbe(t *TB, l *lab.Lab) *Probe { return startProbe(t, l, probeEvery, 1) }

// StartBusyProbe is like StartProbe, but its client hardly rests, and some of its requests need
// many segments.
func StartBusyProbe(t *TB, l *lab.Lab) *Probe {
	return startProbe(t, l, 4*time.Millisecond, 100, 1500, 16000, 48000)
}

func startProbe(t *TB, l *lab.Lab, rest time.Duration, sizes ...int) *Probe {
	conn, err := l.DialVM(t.Context(), guest.PortEcho)
	t.Must(err)
	t.Cleanup(func() { conn.Close() })
	context.AfterFunc(t.Context(), func() { conn.Close() })
	p := &Probe{conn: conn, rest: rest, sizes: sizes, quit: make(chan struct{}), done: make(chan struct{})}
	_, err = askEcho(conn, 0, 1)
	t.Must(err)
	go p.run()
	return p
}

func (p *Probe) run() {
	defer close(p.done)
	// The last request is sent after the end, so that a pause just before the end is always seen.
	for n, last := byte(1), false; !last; n++ {
		select {
		case <-p.quit:
			last = true
		case <-time.After(p.rest):
		}
		var e Exchange
		if e, p.err = askEcho(p.conn, n, p.sizes[rand.N(len(p.sizes))]); p.err != nil {
			return
		}
		p.exchanges = append(p.exchanges, e)
	}
}

func askEcho(conn net.Conn, n byte, size int) (Exchange, error) {
	e, b := Exchange{Sent: time.Now()}, bytes.Repeat([]byte{n}, size)
	_, err := conn.Write(b)
	if err == nil {
		_, err = io.ReadFull(conn, b)
	}
	if err != nil {
		return e, fmt.Errorf("the client's connection broke: %w", err)
	}
	if wrong := slices.IndexFunc(b, func(got byte) bool { return got != n }); wrong >= 0 {
		return e, fmt.Errorf("the client sent %d and got %d", n, b[wrong])
	}
	e.Answered = time.Now()
	return e, nil
}

// Stop waits for the last answer, and returns all exchanges.
func (p *Probe) Stop(t *TB) []Exchange {
	close(p.quit)
	<-p.done
	p.conn.Close()
	t.Must(p.err)
	return p.exchanges
}

// LongestWait is in ms.
func LongestWait(all []Exchange) float64 {
	e := FindLongest(all)
	return float64(e.Answered.Sub(e.Sent).Microseconds()) / 1000
}

func FindLongest(all []Exchange) (longest Exchange) {
	for _, e := range all {
		if e.Answered.Sub(e.Sent) > longest.Answered.Sub(longest.Sent) {
			longest = e
		}
	}
	return longest
}

// UntilFirstAfter are the exchanges up to the first one that was sent after a time. If the primary
// was dead by then, they end with an answer of the new primary.
func UntilFirstAfter(all []Exchange, at time.Time) []Exchange {
	for i, e := range all {
		if e.Sent.After(at) {
			return all[:i+1]
		}
	}
	return all
}
