package proxy

import (
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"colod/internal/test/must"
)

// beginWithoutPeer begins an early checkpoint while the secondary's thread is held, and lets the
// primary resume. It returns the outcome of Cover, which must still be open.
func (p *pair) beginWithoutPeer() (covered <-chan error, freePeer func()) {
	p.t.Helper()
	p.awaitEcho()
	free := make(chan struct{})
	freePeer = sync.OnceFunc(func() { close(free) })
	p.t.Cleanup(freePeer)
	held := make(chan struct{})
	p.proxy[1].postCall(func() { close(held); <-free })
	<-held

	p.epoch++
	p.proxy[0].BeginEarly(p.epoch)
	p.must(p.proxy[0].BeginCheckpoint(p.ctx(), p.epoch))
	p.proxy[0].Stopped(p.epoch, time.Now())
	outcome := make(chan error, 1)
	p.proxy[0].Cover(p.epoch, time.Now(), func(err error) { outcome <- err })
	p.proxy[0].Stats() // is answered after Cover has been looked at
	if len(outcome) > 0 {
		p.t.Fatalf("the checkpoint has ended before the peer was ready: %v", <-outcome)
	}
	return outcome, freePeer
}

// awaitEcho returns when an echo has been agreed on, which shows that both sides are in the new
// epoch.
func (p *pair) awaitEcho() {
	p.t.Helper()
	c := p.dial(vmIP, 7)
	_, err := c.Write([]byte("x"))
	p.must(err)
	_, err = io.ReadFull(c, make([]byte, 1))
	p.must(err)
}

// TestEarlyCheckpoint: it begins without the peer, but ends only when the peer has begun it too.
func TestEarlyCheckpoint(t *testing.T) {
	p := newPair(t)
	p.serve(7, echo)
	p.protect(0, 1)
	covered, freePeer := p.beginWithoutPeer()
	begun, next := make(chan struct{}), make(chan struct{})
	p.proxy[1].AwaitBegin(p.epoch, func() { close(begun) })
	freePeer()
	<-begun
	p.must(<-covered)

	p.proxy[1].AwaitBegin(p.epoch+1, func() { close(next) })
	p.proxy[1].SecondaryStopped(time.Now())
	p.proxy[1].SecondaryResumed(time.Now())
	p.awaitEcho()
	select {
	case <-next:
		t.Fatal("the next checkpoint counts as begun")
	default:
	}
	p.checkpoint(0, 1)
	<-next
}

// TestEarlyCheckpointLosesItsPeer: nothing is released as covered, and the caller is told.
func TestEarlyCheckpointLosesItsPeer(t *testing.T) {
	p := newPair(t)
	p.serve(7, echo)
	p.protect(0, 1)
	covered, _ := p.beginWithoutPeer()
	primary := p.proxy[0]
	primary.postCall(func() { primary.loseLink(io.EOF) })
	if err := <-covered; !errors.Is(err, ErrLink) {
		t.Errorf("the checkpoint that waited: %v", err)
	}
	if err := primary.EndCheckpoint(p.ctx(), p.epoch, time.Now()); !errors.Is(err, ErrLink) {
		t.Errorf("a later attempt: %v", err)
	}
}

// TestHoldOutlastsAnEarlyCheckpoint: the peer's late mark does not let output flow again.
func TestHoldOutlastsAnEarlyCheckpoint(t *testing.T) {
	p := newPair(t)
	p.serve(7, echo)
	p.protect(0, 1)
	covered, freePeer := p.beginWithoutPeer()
	p.must(p.proxy[0].BeginCheckpoint(p.ctx(), 0))
	if freePeer(); <-covered == nil {
		t.Error("the checkpoint has ended the hold")
	}
}

// TestTimeoutCountsFromTheLoad: output of a primary that runs ahead is no divergence while the
// secondary still loads. Afterwards the secondary has the whole timeout.
func TestTimeoutCountsFromTheLoad(t *testing.T) {
	const timeout = 100 * time.Millisecond
	p := newPair(t)
	p.protect(0, 1)
	p.proxy[0].Reconfigure(timeout, timeout, nil)
	p.epoch++
	p.must(p.proxy[0].BeginCheckpoint(p.ctx(), p.epoch))
	p.proxy[1].SecondaryStopped(time.Now())
	p.must(p.proxy[0].EndCheckpoint(p.ctx(), p.epoch, time.Now()))
	before := p.proxy[0].Stats().Divergences
	p.vmNS[0].Must(sendDatagram)
	time.Sleep(2 * timeout)
	loaded := time.Now()
	p.proxy[1].SecondaryResumed(loaded)
	must.Come(t, "the timeout", func() bool { return p.proxy[0].Stats().Divergences > before })
	if had := time.Since(loaded); had < timeout {
		t.Errorf("the secondary had %v", had)
	}
}

// TestHoldCountsAtOnce: equal output after the call stays held, although the proxy's thread reads
// it first.
func TestHoldCountsAtOnce(t *testing.T) {
	p := newPair(t)
	p.protect(0, 1)
	a := p.proxy[0]
	must.Come(t, "the end of the secondary's checkpoint", func() (isDone bool) { // a hold before it stops the link
		p.must(a.callAndWait(p.ctx(), func(reply func(error)) { isDone = a.pri.peerDone; reply(nil) }))
		return isDone
	})
	before := a.Stats()
	p.must(a.callAndWait(p.ctx(), func(reply func(error)) {
		a.Hold(0, func(error) {})
		for _, vm := range p.vmNS {
			vm.Must(sendDatagram)
		}
		for held := a.pri.engine.Stats().HeldFrames; a.pri.engine.Stats().HeldFrames == held; {
			a.drainTap()
		}
		reply(nil)
	}))
	must.Come(t, "the twin", func() bool { return a.Stats().Described > before.Described })
	if agreed := a.Stats().Agreed - before.Agreed; agreed != 0 {
		t.Errorf("%d frames were released", agreed)
	}
}

func sendDatagram() error {
	c, err := net.DialUDP("udp", &net.UDPAddr{Port: 9}, &net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 9})
	if err == nil {
		defer c.Close()
		_, err = c.Write([]byte("saved"))
	}
	return err
}
