package e2e

import (
	"encoding/binary"
	"net"
	"sync"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/internal/test/must"
)

// TestNoDatagramIsLost: a client with differing responses causes checkpoints, and each datagram of
// another client gets one answer. That also holds when the VM moves to the other host.
func TestNoDatagramIsLost(t *testing.T) {
	beside(t)
	for _, mode := range []string{"lockstep", "epoch"} {
		t.Run(mode, func(t *testing.T) {
			l := up(t, "datagrams-"+mode, lab.Options{Mode: mode})
			differing := begin(t, l, working, client.Load{Kind: client.Random, Rate: 20})
			before := status(t, l)
			sent := 0
			echoDatagrams(t, l, "checkpoints", func() bool { sent++; return sent <= 20_000 })
			after := status(t, l)
			checkpoints := after.Checkpoints.Count - before.Checkpoints.Count
			t.Logf("%d checkpoints", checkpoints)
			if after.Generation != before.Generation || checkpoints < 20 {
				t.Fatalf("%d checkpoints, and the generation went from %d to %d", checkpoints, before.Generation, after.Generation)
			}

			for range rounds(2, 20) {
				moved, primary := make(chan error, 1), status(t, l).Speaker
				go func() { moved <- l.Operate(t.Context(), primary, "migrate", before.Pair) }()
				echoDatagrams(t, l, "a switchover", func() bool { return len(moved) == 0 })
				must.OK(t, <-moved)
				must.OK(t, l.AwaitState(t.Context(), "protected"))
			}
			finished(t, differing)
		})
	}
}

// echoDatagrams sends numbered datagrams to the VM's echo service while more returns true, at most
// 1,000 per second. Each must be answered once. Few are in flight at a time, so that no socket in the
// VM overflows.
func echoDatagrams(t *testing.T, l *lab.Lab, during string, more func() bool) {
	t.Helper()
	var c net.Conn
	must.OK(t, l.In(lab.Client, func() (err error) { c, err = net.Dial("udp", net.JoinHostPort(l.IPv4OfVM(), "7")); return err }))
	inFlight, answers := make(chan struct{}, 100), map[uint32]int{}
	var reader sync.WaitGroup
	reader.Go(func() {
		var b [4]byte
		for _, err := c.Read(b[:]); err == nil; _, err = c.Read(b[:]) {
			n := binary.BigEndian.Uint32(b[:])
			if answers[n]++; answers[n] == 1 {
				<-inFlight
			}
		}
	})
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	takeSlot := func() bool {
		select {
		case inFlight <- struct{}{}:
			return true
		case <-time.After(10 * time.Second):
			return false
		}
	}
	sent := uint32(0)
	for ; more() && takeSlot(); sent++ {
		_, err := c.Write(binary.BigEndian.AppendUint32(nil, sent))
		must.OK(t, err)
		<-tick.C
	}
	for free := 0; free < cap(inFlight) && takeSlot(); free++ { // all are free when all are answered
	}
	c.Close()
	reader.Wait()
	var lost, twice []uint32
	for n := range sent {
		if answers[n] == 0 {
			lost = append(lost, n)
		} else if answers[n] > 1 {
			twice = append(twice, n)
		}
	}
	t.Logf("%d datagrams during %s", sent, during)
	if len(lost)+len(twice) > 0 {
		t.Errorf("of %d datagrams during %s, these got no answer: %v, and these more than one: %v", sent, during, lost, twice)
	}
}
