package relay

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/relay/differ"
	"colod/qmp/relay/runahead"
)

const msgSend = 3

// leadingChain is a chain behind its first copy, whose primary may run ahead.
type leadingChain struct {
	*chain
	lead  *runahead.Lead
	holds chan (<-chan struct{})
	small chan error
}

func newLeadingChain(t *testing.T, encrypt bool, opt Options) leadingChain {
	x := leadingChain{holds: make(chan (<-chan struct{}), 1), small: make(chan error, 1)}
	x.lead = &runahead.Lead{
		Buffer: 64 << 20, OnSmallBuffer: func(err error) { x.small <- err },
		HoldDisks: func(loaded <-chan struct{}) { x.holds <- loaded },
	}
	opt.Lead = x.lead
	x.chain = newChainOf(t, encrypt, opt, Options{Key: &differ.DigestKey{1}, BeforeRequest: func(context.Context, uint64) error { return nil }})
	x.carry(t, []byte("the first copy"))
	x.say(t, msgReady)
	return x
}

// runAhead plays a checkpoint until the primary's QEMU has its answers.
func (x leadingChain) runAhead(t *testing.T) (disks <-chan struct{}, received, loaded chan error) {
	t.Helper()
	x.lead.Allow(true)
	x.rp.ReplyEarly(0)
	x.carry(t, word(msgRequest))
	x.say(t, msgReply)
	if len(x.holds) != 0 {
		t.Fatal("the disks are held before QEMU has drained them")
	}
	send(t, x.prim, word(msgSend))
	expect(t, x.prim, slices.Concat(word(msgReceived), word(msgLoaded)))
	if len(x.holds) == 0 {
		t.Fatal("QEMU resumes before the disks are held")
	}
	expect(t, x.sec, word(msgSend))
	received, loaded = make(chan error, 1), make(chan error, 1)
	x.lead.After(runahead.Received, func(err error) { received <- err })
	x.lead.After(runahead.Loaded, func(err error) { loaded <- err })
	return <-x.holds, received, loaded
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// TestRunAhead: QEMU gets each answer once. Output waits for the true receipt, and disks for the
// true load. A checkpoint that QEMU takes by itself does not run ahead.
func TestRunAhead(t *testing.T) {
	both(t, func(t *testing.T, encrypt bool) {
		for _, opt := range []Options{{}, {Pages: 16, manners: []manner{coded}}, {Pages: 16, manners: []manner{whole}}} {
			x := newLeadingChain(t, encrypt, opt)
			for range 3 {
				disks, received, loaded := x.runAhead(t)
				if x.carry(t, []byte("state")); len(received) > 0 {
					t.Fatal("output may leave before the secondary has the state")
				}
				send(t, x.sec, word(msgReceived))
				if must.OK(t, <-received); len(loaded) > 0 || isClosed(disks) {
					t.Fatal("the checkpoint is over before the secondary has loaded it")
				}
				send(t, x.sec, word(msgLoaded))
				if must.OK(t, <-loaded); !isClosed(disks) {
					t.Fatal("the disks stay held")
				}

				x.carry(t, word(msgRequest))
				x.say(t, msgReply)
				if x.carry(t, word(msgSend)); x.lead.IsAhead() {
					t.Fatal("a checkpoint runs ahead that nobody waits for")
				}
				x.say(t, msgReceived)
				x.say(t, msgLoaded)
			}
		}
	})
}

// TestLevel: output may leave at the receipt, and the primary's QEMU resumes only at the load.
func TestLevel(t *testing.T) {
	x, received := newLeadingChain(t, false, Options{}), make(chan time.Time, 1)
	x.lead.Allow(true)
	x.lead.Level(func(at time.Time) { received <- at })
	x.rp.ReplyEarly(0)
	x.carry(t, word(msgRequest))
	x.say(t, msgReply)
	x.carry(t, word(msgSend))
	if expect(t, x.prim, word(msgReceived)); len(received) > 0 {
		t.Fatal("output may leave before the secondary has the state")
	}
	send(t, x.sec, word(msgReceived))
	<-received
	must.OK(t, x.prim.SetReadDeadline(time.Now().Add(20*time.Millisecond)))
	if n, _ := x.prim.Read(make([]byte, 1)); n > 0 {
		t.Fatal("the primary resumes before the secondary")
	}
	must.OK(t, x.prim.SetReadDeadline(time.Time{}))
	x.say(t, msgLoaded)
	<-x.holds
	x.runAhead(t) // it counts for one checkpoint
}

// TestRunAheadLosesTheSecondary: whoever waits gets an error, and the disks stay held.
func TestRunAheadLosesTheSecondary(t *testing.T) {
	for name, end := range map[string]func(leadingChain){
		"cut":               func(x leadingChain) { x.rp.Cut() },
		"its QEMU dies":     func(x leadingChain) { x.sec.Close() },
		"loaded too early":  func(x leadingChain) { send(t, x.sec, word(msgLoaded)) },
		"an unknown answer": func(x leadingChain) { send(t, x.sec, word(9)) },
	} {
		x := newLeadingChain(t, false, Options{})
		disks, received, loaded := x.runAhead(t)
		end(x)
		first, second := <-received, <-loaded
		x.lead.After(runahead.Received, func(err error) { received <- err })
		if late := <-received; first == nil || second == nil || late == nil || isClosed(disks) {
			t.Errorf("%s: received: %v, loaded: %v, asked later: %v, disks open: %t", name, first, second, late, isClosed(disks))
		}
	}
}

// TestRunAheadBuffer: QEMU can write as much as the buffer holds while the secondary reads nothing.
// Then it waits.
func TestRunAheadBuffer(t *testing.T) {
	need.Root(t)
	x := newLeadingChain(t, false, Options{})
	x.runAhead(t)
	if len(x.small) > 0 {
		t.Fatal(<-x.small)
	}
	state := make([]byte, 60<<20)
	send(t, x.prim, state)
	must.OK(t, x.prim.SetWriteDeadline(time.Now().Add(500*time.Millisecond)))
	more, err := x.prim.Write(state)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the buffer has no bound: %v", err)
	}
	_, err = io.CopyN(io.Discard, x.sec, int64(len(state)+more))
	must.OK(t, err)
}

// FuzzAnswerFilter: in whatever pieces the back channel comes, only both answers in order open the
// disks, and QEMU gets exactly what follows them.
func FuzzAnswerFilter(f *testing.F) {
	f.Add(slices.Concat(ownAnswers, word(msgReply)), uint8(2))
	f.Add(slices.Concat(word(msgReceived), ownAnswers), uint8(20))
	f.Fuzz(func(t *testing.T, back []byte, size uint8) {
		var disks <-chan struct{}
		filter := answerFilter{lead: &runahead.Lead{HoldDisks: func(loaded <-chan struct{}) { disks = loaded }}}
		filter.lead.Allow(true)
		filter.lead.Begin()
		var qemu bytes.Buffer
		for piece := range slices.Chunk(back, int(size)+1) {
			if filter.passOn(&qemu, piece) != nil {
				break
			}
		}
		want, isAnswered := bytes.CutPrefix(back, ownAnswers)
		if !isAnswered {
			want = nil
		}
		if isClosed(disks) != isAnswered || !bytes.Equal(qemu.Bytes(), want) {
			t.Errorf("disks open: %t, QEMU got %x", isClosed(disks), qemu.Bytes())
		}
	})
}
