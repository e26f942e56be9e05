package rig

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/guest"
)

// connectEvery is the time from one new connection to the next.
const connectEvery = 50 * time.Millisecond

// ConnectingProbe is a client that opens a connection for each request to the VM's echo service.
// Its waits include the handshake. Linux repeats a lost SYN only after a second, but a lost request
// on an open connection after 200 ms.
type ConnectingProbe struct {
	dial   func(context.Context) (net.Conn, error)
	quit   chan struct{}
	asking sync.WaitGroup

	mu        sync.Mutex
	exchanges []Exchange
	err       error // the first one
}

// StartConnectingProbe returns when the VM has answered once. That answer does not count.
func StartConnectingProbe(t *TB, l *lab.Lab) *ConnectingProbe {
	return startConnecting(t, func(ctx context.Context) (net.Conn, error) { return l.DialVM(ctx, guest.PortEcho) })
}

func startConnecting(t *TB, dial func(context.Context) (net.Conn, error)) *ConnectingProbe {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	p := &ConnectingProbe{dial: dial, quit: make(chan struct{})}
	t.Must(p.connectAndAsk(ctx))
	p.asking.Go(func() { p.run(ctx) })
	return p
}

// run does not wait for an answer before it opens the next connection. Otherwise a loss that hits
// an established connection would keep the client from sending any SYN during the takeover.
func (p *ConnectingProbe) run(ctx context.Context) {
	// A fault comes a fixed time after the start, and must not always meet the same phase.
	time.Sleep(rand.N(connectEvery))
	tick := time.NewTicker(connectEvery)
	defer tick.Stop()
	for last := false; !last; {
		select {
		case <-ctx.Done():
			last = true // the request fails, and so reports the reason
		case <-p.quit:
			last = true
		case <-tick.C:
		}
		p.asking.Go(func() { p.recordExchange(ctx) })
	}
}

func (p *ConnectingProbe) recordExchange(ctx context.Context) {
	e := Exchange{Sent: time.Now()}
	err := p.connectAndAsk(ctx)
	e.Answered = time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.exchanges = append(p.exchanges, e)
	if p.err == nil {
		p.err = err
	}
}

func (p *ConnectingProbe) connectAndAsk(ctx context.Context) error {
	conn, err := p.dial(ctx)
	if err != nil {
		return fmt.Errorf("the client cannot connect: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_, err = askEcho(conn, 1, 1)
	return err
}

// Stop waits for all answers, and returns the exchanges in the order of their answers.
func (p *ConnectingProbe) Stop(t *TB) []Exchange {
	close(p.quit)
	p.asking.Wait()
	t.Must(p.err)
	return p.exchanges
}
