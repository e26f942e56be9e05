package trial

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"time"
)

// A trial tests two hosts with a temporary VM (trial.go). This file is a test client of that VM's
// echo service, which shows whether a connection survives the trial's steps.

// echoClient keeps one connection to the trial's VM from the host on which colod trial does not
// run. Only such a connection bypasses the first host while the VM is away from it.
type echoClient struct {
	stop    context.CancelFunc
	echoes  atomic.Int64
	failure atomic.Pointer[error]
}

// keepClient starts the client unless it runs already. It returns how many echoes the client has
// received, and its error if it has failed.
func (n *Trials) keepClient(target netip.Addr) (echoes int64, problem string) {
	ctx, stop := context.WithCancel(context.Background())
	if c := (&echoClient{stop: stop}); n.client.CompareAndSwap(nil, c) {
		go func() { c.failure.Store(new(c.run(ctx, target))) }()
	}
	c := n.client.Load()
	if c == nil { // the trial has ended meanwhile
		return 0, ""
	}
	if err := c.failure.Load(); err != nil {
		problem = (*err).Error()
	}
	return c.echoes.Load(), problem
}

// run sends random data to the VM's echo service and checks the answers. It returns only with an
// error.
func (c *echoClient) run(ctx context.Context, target netip.Addr) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(target, 7).String())
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	// The data fills a jumbo frame if the hosts use those, which reveals a switch that drops them.
	sent, got := make([]byte, 9000), make([]byte, 9000)
	for ; ; time.Sleep(250 * time.Millisecond) {
		rand.Read(sent)
		if _, err := conn.Write(sent); err != nil {
			return err
		}
		if _, err := io.ReadFull(conn, got); err != nil {
			return err
		}
		if !bytes.Equal(sent, got) {
			return errors.New("its bytes came back changed")
		}
		c.echoes.Add(1)
	}
}
