package relay

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"colod/internal/test/must"
	"colod/qmp/relay/differ"
)

const msgRequest = 1

// newEarlyChain is a chain behind its first copy. Its secondary's relay sends the number of each
// early checkpoint to asked, and then waits for admit.
func newEarlyChain(t *testing.T, encrypt bool, how manner) (x *chain, asked <-chan uint64, admit chan<- struct{}) {
	numbers, admitted := make(chan uint64, 1), make(chan struct{})
	x = newChainOf(t, encrypt, Options{Pages: 16, manners: []manner{how}}, Options{
		Key: &differ.DigestKey{1},
		BeforeRequest: func(ctx context.Context, n uint64) error {
			numbers <- n
			select {
			case <-admitted:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		},
	})
	x.carry(t, []byte("the first copy"))
	x.say(t, msgReady)
	return x, numbers, admitted
}

// TestEarlyCheckpoint: the primary's QEMU gets one reply, without the other host. The secondary's
// gets the request only when the data path allows it. Ordinary checkpoints in between are not
// affected.
func TestEarlyCheckpoint(t *testing.T) {
	both(t, func(t *testing.T, encrypt bool) {
		for _, how := range []manner{coded, whole} {
			x, asked, admit := newEarlyChain(t, encrypt, how)
			state := bytes.Repeat([]byte("state"), 1000)
			for n := uint64(1); n <= 6; n++ {
				if n%3 == 0 {
					x.carry(t, word(msgRequest))
					x.say(t, msgReply)
					x.carry(t, state)
				} else {
					before := x.rs.Stats().Forward
					if !x.rp.ReplyEarly(n) {
						t.Fatal("the relay does not reply early")
					}
					send(t, x.prim, word(msgRequest))
					expect(t, x.prim, word(msgReply))
					send(t, x.prim, state)
					if got, moved := <-asked, x.rs.Stats().Forward-before; got != n || moved != 0 {
						t.Fatalf("checkpoint %d: asked for %d, after %d bytes", n, got, moved)
					}
					admit <- struct{}{}
					expect(t, x.sec, word(msgRequest))
					send(t, x.sec, word(msgReply))
					expect(t, x.sec, state)
				}
				x.say(t, msgReceived)
				x.say(t, msgLoaded)
				if r := <-x.records; r.N != n || r.Bytes != uint64(messageLength+len(state)) {
					t.Errorf("checkpoint %d: %+v", n, r)
				}
			}
		}
	})
}

// TestEarlyStateWaitsForTheReply: a secondary that has not stopped gets no byte of the state. So a
// takeover at that moment can rely on its state being its own. A cut frees both waits.
func TestEarlyStateWaitsForTheReply(t *testing.T) {
	for _, admitted := range []bool{false, true} {
		x, asked, admit := newEarlyChain(t, false, coded)
		x.rp.ReplyEarly(1)
		send(t, x.prim, word(msgRequest))
		expect(t, x.prim, word(msgReply))
		taken := x.rp.Stats().Forward
		send(t, x.prim, []byte("state"))
		<-asked
		if admitted {
			admit <- struct{}{}
			expect(t, x.sec, word(msgRequest))
		}
		must.OK(t, x.prim.Close())
		<-x.rp.Done()
		if sent := x.rp.Stats().Forward - taken; sent != 5 {
			t.Fatalf("%d bytes of the state were sent", sent)
		}
		x.rs.Cut()
		if rest, _ := io.ReadAll(x.sec); len(rest) > 0 {
			t.Errorf("admitted %t: QEMU got %q", admitted, rest)
		}
	}
}

// TestNoEarlyReplyWithoutDifferences: QEMU's own stream has no way to announce an early checkpoint.
func TestNoEarlyReplyWithoutDifferences(t *testing.T) {
	x := newChainWith(t, false, Options{})
	x.carry(t, []byte("the first copy"))
	x.say(t, msgReady)
	if x.rp.ReplyEarly(1) {
		t.Error("the relay replies early")
	}
}

// TestDamagedEarlyCheckpoint: the secondary's relay ends, and does not wait for ever.
func TestDamagedEarlyCheckpoint(t *testing.T) {
	early := differ.AppendEarly(nil, 1)
	long := make([]byte, differ.BlockHead+5)
	differ.AsIs(long, 5)
	short := slices.Clone(early[:len(early)-1])
	short[3]--
	for name, stream := range map[string][]byte{
		"announced twice": slices.Concat(early, early),
		"a long request":  slices.Concat(early, long),
		"a short number":  short,
	} {
		x := newChainOf(t, false, Options{}, Options{Key: &differ.DigestKey{1}, BeforeRequest: func(context.Context, uint64) error { return nil }})
		send(t, x.prim, append(differ.Header(16), stream...))
		<-x.rs.Done()
		if err := x.rs.Err(); !errors.Is(err, differ.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestNoEarlyReplyInARound: a round that still waits for pages would pass the request on
// unannounced.
func TestNoEarlyReplyInARound(t *testing.T) {
	x, _, _ := newEarlyChain(t, false, coded)
	x.rp.inRound.Store(true)
	if x.rp.ReplyEarly(1) {
		t.Error("the relay replies early")
	}
}
