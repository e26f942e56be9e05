// Package transfer sends checked TCP streams into a lab's VM, out of it and through it. Tests and
// benchmarks use them to see how a protected VM copes with a bad network.
package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/pattern"
	"colod/internal/util/bounded"
)

// The lab's VM must be a router (lab.Options.Router). The client reaches the VM's first network
// card over the line, an emulated link that can be slow and lose frames (package line). The host
// inside is a machine without colod behind the VM's second card (lab.Inside). This file starts,
// watches and ends a transfer. sockets.go connects it, and streams.go sends and checks its bytes.

// Kind says who sends a stream to whom.
type Kind string

const (
	Upload   Kind = "upload"   // from the client into the VM
	Download Kind = "download" // from the VM to the client
	Routed   Kind = "routed"   // the host inside downloads from the client, through the VM
	NAT      Kind = "nat"      // like Routed, but the VM translates the address of the host inside
)

// Kinds are all of them.
var Kinds = []Kind{Upload, Download, Routed, NAT}

// Spec describes a transfer.
type Spec struct {
	Kind Kind
	IPv6 bool
	Rate int64 // the most bytes per second that the client sends; 0: no limit
}

// Family is "IPv4" or "IPv6".
func (s Spec) Family() string { return s.choose("IPv4", "IPv6") }

func (s Spec) String() string { return fmt.Sprintf("%s over %s", s.Kind, s.Family()) }

func (s Spec) choose(v4, v6 string) string {
	if s.IPv6 {
		return v6
	}
	return v4
}

// ListSpecs returns each kind over IPv4 and IPv6.
func ListSpecs() (all []Spec) {
	for _, kind := range Kinds {
		all = append(all, Spec{Kind: kind}, Spec{Kind: kind, IPv6: true})
	}
	return all
}

// patience is how long a transfer may make no progress. It covers a takeover, and retransmission
// timers that have doubled several times.
var patience = client.Stretch(2 * time.Minute)

// Transfer is one connection, whose stream goes on until Finish or Close.
type Transfer struct {
	Spec
	outer    *net.TCPConn // the client's end
	inner    *net.TCPConn // the end on the host inside, if there is one
	received atomic.Int64
	isEnding atomic.Bool
	ended    chan struct{}
	err      error // of the stream; valid when ended is closed
}

// Start connects, and begins the stream. The caller closes the transfer.
func Start(ctx context.Context, l *lab.Lab, spec Spec) (*Transfer, error) {
	t := &Transfer{Spec: spec, ended: make(chan struct{})}
	connect, run := t.connectThrough, t.runThrough
	switch spec.Kind {
	case Upload:
		connect, run = t.connectToVM, t.runUpload
	case Download:
		connect, run = t.connectToVM, t.runDownload
	}
	if err := connect(ctx, l); err != nil {
		t.resetConnection()
		return nil, fmt.Errorf("%s: %w", spec, err)
	}
	go func() {
		defer close(t.ended)
		if err := run(); err != nil {
			t.err = fmt.Errorf("%s: %w", spec, err)
		}
	}()
	return t, nil
}

// Port is the connection's port on the client.
func (t *Transfer) Port() uint16 { return t.outer.LocalAddr().(*net.TCPAddr).AddrPort().Port() }

// CountBytes returns how much of the stream has arrived in order. It fails if the connection has
// broken or a byte was wrong.
func (t *Transfer) CountBytes() (int64, error) {
	select {
	case <-t.ended:
		return 0, errors.Join(fmt.Errorf("%s has ended", t.Spec), t.err)
	default:
	}
	if t.Kind == Upload {
		return countAcknowledged(t.outer)
	}
	return t.received.Load(), nil
}

// AwaitBytes returns when so many bytes have arrived since the start.
func (t *Transfer) AwaitBytes(ctx context.Context, want int64) error {
	for last, grownAt := int64(0), time.Now(); ; {
		n, err := t.CountBytes()
		switch {
		case err != nil || n >= want:
			return err
		case n > last:
			last, grownAt = n, time.Now()
		case time.Since(grownAt) > patience:
			return fmt.Errorf("%s: stuck at byte %d for %s", t.Spec, n, patience)
		}
		if err := bounded.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

// Finish ends the stream in order. It fails unless the receiver has got exactly what was sent.
func (t *Transfer) Finish() error {
	defer t.Close()
	t.isEnding.Store(true)
	select {
	case <-t.ended:
		return t.err
	case <-time.After(patience):
		return fmt.Errorf("%s: the stream did not end within %s", t.Spec, patience)
	}
}

// Close ends the transfer at once. It may be called again.
func (t *Transfer) Close() {
	t.resetConnection()
	<-t.ended
}

// resetConnection leaves no unsent data behind, which would use up the line's rate during the next
// transfer.
func (t *Transfer) resetConnection() {
	for _, c := range []*net.TCPConn{t.outer, t.inner} {
		if c != nil {
			_ = c.SetLinger(0) // it may be closed already
			c.Close()
		}
	}
}

// source is the stream that the client sends. Package pattern computes its bytes from the client's
// port, so the receiver can check them.
type source struct {
	t    *Transfer
	data io.Reader
}

func (t *Transfer) openSource() source {
	return source{t, pattern.NewReader(uint64(t.Port()), 1<<50, t.Rate)}
}

func (s source) Read(b []byte) (int, error) {
	if s.t.isEnding.Load() {
		return 0, io.EOF
	}
	return s.data.Read(b)
}
