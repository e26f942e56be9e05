package etcd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"time"

	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// TestFill: a cluster with another number gets more records than one level of a transaction holds.
func TestFill(t *testing.T) {
	c := newCluster(t, 1)
	kept := witness.Kept(filepath.Join(t.TempDir(), "arbiter.id"))
	must.OK(t, kept.Write("former-1"))
	a := c.open(t, func(c *Config) { c.Kept = kept })
	ctx := within(t, time.Minute)
	first, err := a.Inspect(ctx)
	must.OK(t, err)
	defer first.Close()
	second, err := a.Inspect(ctx)
	must.OK(t, err)
	defer second.Close()
	must.OK(t, errors.Join(first.Reserve(ctx, "first"), second.Reserve(ctx, "second"), a.MoveTo(first.Reserved)))
	if id, _ := kept.Read(); second.Reserved != first.Reserved || id != first.Reserved {
		t.Fatalf("reserved %q and %q, kept %q", first.Reserved, second.Reserved, id)
	}
	if r, err := a.Get(within(t, 5*time.Second), "g0"); !errors.As(err, new(*OtherClusterError)) {
		t.Fatalf("before the records are there: %v, %v", r, err)
	}

	var records []witness.Record
	for i := range 300 {
		records = append(records, record(fmt.Sprint("g", i), 7, "a", "b"))
	}
	must.OK(t, first.Fill(ctx, records))
	next := won(t, a, records[299], record("g299", 8, "b", ""))
	must.OK(t, second.Fill(ctx, records))
	holds(t, a, records[0])
	holds(t, a, next)
	if !second.IsHeir() || len(second.VMs) != 300 || second.Inherited["g299"] != 7 {
		t.Errorf("heir %v, %d pairs, inherited %d", second.IsHeir(), len(second.VMs), second.Inherited["g299"])
	}
}

// tellingConn tells of writes that are larger than HTTP/2's own frames.
type tellingConn struct {
	net.Conn
	sent chan struct{}
}

func (c tellingConn) Write(b []byte) (int, error) {
	if len(b) > 200 {
		select {
		case c.sent <- struct{}{}:
		default:
		}
	}
	return c.Conn.Write(b)
}

// TestLateAnswerOfFormerCluster: a swap that the old cluster grants after the host has reported its
// records is not won. The new cluster knows nothing of it.
func TestLateAnswerOfFormerCluster(t *testing.T) {
	c := newCluster(t, 1)
	sent := make(chan struct{}, 1)
	a := c.open(t, func(cfg *Config) {
		cfg.Attempt = time.Minute
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := c.Dial(ctx, addr)
			return tellingConn{conn, sent}, err
		}
	})
	known := won(t, a, witness.Record{}, record("g", 1, "a", "b"))
	from := a.settled()
	must.OK(t, c.Pause(0))
	<-sent // of the first swap
	ctx := within(t, time.Minute)
	result := make(chan error)
	go func() {
		_, err := a.Swap(ctx, known, record("g", 2, "b", ""))
		result <- err
	}()
	<-sent
	must.OK(t, errors.Join(a.MoveTo(identity{"next", from.cluster}.String()), c.Continue(0)))
	if err := <-result; !errors.Is(err, witness.ErrUnknown) {
		t.Errorf("swap: %v", err)
	}
	if seen := a.Seen(); len(seen) != 1 || seen[0] != known {
		t.Errorf("seen %v", seen)
	}
}
