package relay

import (
	"bytes"
	"errors"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/conntest"
	"colod/internal/test/must"
	"colod/qmp/relay/differ"
)

// TestLargeCheckpointsInEachManner: bytes keep their order when the relays change between one
// goroutine and several, between manners, and between ordinary checkpoints and those of a few
// bytes.
func TestLargeCheckpointsInEachManner(t *testing.T) {
	key := &differ.DigestKey{1}
	manners := []manner{coded, whole, refreshing, guarded, coded}
	both(t, func(t *testing.T, encrypt bool) {
		for _, pages := range []int{0, 16} {
			m := &memory{pages: make([][pageSize]byte, 768)}
			x := newChainOf(t, encrypt, Options{
				Pages: pages, Key: key, Memory: twinMemory{memory: m}, manners: manners, Copy: true,
			}, Options{Key: key, CopyMemory: twinMemory{memory: m}})
			x.carry(t, m.state())
			x.say(t, msgReady)
			for range manners {
				for _, state := range [][]byte{m.state(), []byte("idle")} {
					x.carry(t, word(msgRequest))
					x.say(t, msgReply)
					x.carry(t, state)
					x.say(t, msgReceived)
					x.say(t, msgLoaded)
					if r := <-x.records; r.Bytes != uint64(messageLength+len(state)) {
						t.Errorf("%+v, want %d bytes", r, len(state))
					}
				}
			}
		}
	})
}

// TestSecondaryReadsWhileThePrimaryWrites: the secondary's QEMU gets pages before the end of the
// memory, and not because the round has lost its patience.
func TestSecondaryReadsWhileThePrimaryWrites(t *testing.T) {
	m := &memory{pages: make([][pageSize]byte, 1024)}
	x := newRoundChain(t, false, m, Options{Key: &differ.DigestKey{1}, CopyMemory: twinMemory{memory: m}})
	x.say(t, msgReply)
	state, before := m.state(), x.rs.Stats().Forward
	go io.Copy(io.Discard, x.sec)
	for rest := state; x.rs.Stats().Forward-before < stageWorthFrom; rest = rest[pageSize:] {
		if len(rest) < 2*pageSize {
			t.Fatalf("only %d bytes have arrived", x.rs.Stats().Forward-before)
		}
		send(t, x.prim, rest[:pageSize])
		if len(rest) < len(state)/2 {
			time.Sleep(roundPatience / 5) // a slow QEMU, which gives a busy host 5 s
		}
	}
}

// TestNothingPassesADamagedBlock: QEMU gets the blocks before it and no other byte, although later
// ones are decoded already. The relay ends while the network is silent.
func TestNothingPassesADamagedBlock(t *testing.T) {
	primary, conn := conntest.Loopback(t)
	sock := filepath.Join(socketDir(t), "s.sock")
	l, err := net.Listen("unix", sock)
	must.OK(t, err)
	defer l.Close()
	r, err := NewSecondary(t.Context(), conn, sock, Options{})
	must.OK(t, err)
	defer r.Cut()
	qemu, err := l.Accept()
	must.OK(t, err)
	defer qemu.Close()
	must.OK(t, qemu.SetDeadline(time.Now().Add(30*time.Second)))
	send(t, qemu, append(word(msgReady), word(msgReply)...))
	expect(t, primary, append(word(msgReady), word(msgReply)...))

	const good = 2 * stageWorthFrom / copySize
	e, stream := differ.NewEncoder(1), differ.Header(1)
	defer e.Close()
	var want []byte
	for i := range good + 3 {
		raw, head := bytes.Repeat([]byte{byte(i)}, copySize), len(stream)
		if stream = e.Encode(stream, raw); i < good {
			want = append(want, raw...)
		} else if i == good {
			stream[head+differ.BlockHead-1]++ // its checksum
		}
	}
	send(t, primary, stream)
	if got, err := io.ReadAll(qemu); err != nil || !bytes.Equal(got, want) {
		t.Errorf("QEMU got %d bytes, want %d: %v", len(got), len(want), err)
	}
	if <-r.Done(); !errors.Is(r.Err(), differ.ErrCorrupt) {
		t.Errorf("it ended with %v", r.Err())
	}
}

// TestCutFreesAllStages: a takeover in the middle of a large checkpoint, with every queue full.
func TestCutFreesAllStages(t *testing.T) {
	both(t, func(t *testing.T, encrypt bool) {
		m := &memory{pages: make([][pageSize]byte, 512)}
		x := newRoundChain(t, encrypt, m, Options{Key: &differ.DigestKey{1}})
		x.say(t, msgReply)
		state, blocked := m.state(), make(chan struct{})
		go func() {
			defer close(blocked)
			for err := error(nil); err == nil; {
				_, err = x.prim.Write(state)
			}
		}()
		expect(t, x.sec, state)
		for last := uint64(0); last != x.rp.Stats().Forward; time.Sleep(2 * roundPatience) {
			last = x.rp.Stats().Forward
		}
		x.rs.Cut()
		x.rp.Cut()
		<-blocked
		got, _ := io.ReadAll(x.sec)
		if !bytes.HasPrefix(bytes.Repeat(state, 1+len(got)/len(state)), got) {
			t.Errorf("the %d bytes before the cut are not those that were sent", len(got))
		}
	})
}

// TestWholePagesBesideDigests is a model of checkpoints of 24 MiB whose pages the secondary has, in
// ns per byte. Whole pages are used where they are faster. On a slow wire they are tried once.
func TestWholePagesBesideDigests(t *testing.T) {
	const size, digests, n = 24 * mib, 1.2, 500
	for _, c := range []struct {
		whole       float64
		least, most int
	}{{0.4, n * 9 / 10, n}, {0.85, n * 9 / 10, n}, {1.5, 1, n / 10}, {8.5, 1, 1}} {
		s := &sender{Relay: &Relay{}, rounds: rounds{offerer: &differ.Offerer{}}}
		wholes := 0
		for range n {
			perByte := digests
			if s.choice.now.whole() {
				wholes++
				perByte = c.whole
				s.choice.hopeless(mib, time.Duration(c.whole*mib))
			}
			s.chooseNext(size, time.Duration(perByte*size))
		}
		if wholes < c.least || wholes > c.most {
			t.Errorf("at %v ns per byte, %d of %d checkpoints began with whole pages", c.whole, wholes, n)
		}
	}
}

// TestSlowWireEndsTheTrial: also on hosts so busy that digests take nearly as long as whole pages.
func TestSlowWireEndsTheTrial(t *testing.T) {
	const ms = time.Millisecond
	s := &sender{Relay: &Relay{}, rounds: rounds{offerer: &differ.Offerer{}}}
	for range trying {
		s.chooseNext(24*mib, 170*ms)
	}
	if c := &s.choice; c.now != guarded || c.hopeless(8*mib, 8*ms) || !c.hopeless(mib, 9*ms) || !c.isWireSlow() {
		t.Errorf("%+v", c)
	}
}
