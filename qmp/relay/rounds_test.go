package relay

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/rs/zerolog"

	"colod/internal/fallback"
	"colod/internal/test/must"
	"colod/qmp/relay/differ"
)

// twinMemory is the memory of a secondary that has done the same work as the primary.
type twinMemory struct {
	*memory
	reading chan struct{} // if not nil, each read waits for it twice
}

func (m twinMemory) Name() string               { return "pc.ram" }
func (m twinMemory) Size() int64                { return int64(len(m.pages)) * pageSize }
func (m twinMemory) Close() error               { return nil }
func (m twinMemory) ObserveRound(int, int)      {}
func (m twinMemory) Touched() ([]uint64, error) { return make([]uint64, len(m.pages)/64), nil }

func (m twinMemory) Gather(dst []byte, offsets []int64) error {
	if m.reading != nil {
		<-m.reading
		<-m.reading
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	each := len(dst) / len(offsets)
	for i, offset := range offsets {
		copy(dst[i*each:][:each], m.pages[offset/pageSize][offset%pageSize:])
	}
	return nil
}

// newRoundChain is a chain behind its first copy. secondary is what that side's relay is given.
func newRoundChain(t *testing.T, encrypt bool, m *memory, secondary Options) *chain {
	x := newChainOf(t, encrypt, Options{
		Pages: 16, Key: &differ.DigestKey{1}, Memory: twinMemory{memory: m}, manners: []manner{coded},
	}, secondary)
	x.carry(t, m.state())
	x.say(t, msgReady)
	return x
}

// TestEqualPagesBetweenTheRelays: QEMU gets every byte and every message, whatever the other relay
// has and knows. The network carries only what the secondary lacks.
func TestEqualPagesBetweenTheRelays(t *testing.T) {
	key := &differ.DigestKey{1}
	both(t, func(t *testing.T, encrypt bool) {
		m := &memory{pages: make([][pageSize]byte, 1024)}
		for name, c := range map[string]struct {
			secondary Options
			equal     bool
		}{
			"a twin":            {Options{Key: key, CopyMemory: twinMemory{memory: m}}, true},
			"other work":        {Options{Key: key, CopyMemory: twinMemory{memory: &memory{pages: make([][pageSize]byte, 1024)}}}, false},
			"unreadable memory": {Options{Key: key}, false},
		} {
			m.begun = false
			x := newRoundChain(t, encrypt, m, c.secondary)
			for i := range 3 {
				x.carry(t, word(1)) // the request
				x.say(t, msgReply)
				x.carry(t, m.state())
				x.say(t, msgReceived)
				x.say(t, msgLoaded)
				r := <-x.records
				most := r.Bytes / 7
				if i > 0 { // the round begins at once
					most = r.Bytes / 50
				}
				if c.equal != (r.Wire < most) || c.equal != (r.Equal > r.Bytes*8/10) {
					t.Errorf("%s: %+v", name, r)
				}
			}
		}
	})
}

// TestRoundEndsWithoutTheEndOfMemory: bytes that only look like pages are not held back for ever.
func TestRoundEndsWithoutTheEndOfMemory(t *testing.T) {
	m := &memory{pages: make([][pageSize]byte, 512)}
	x := newRoundChain(t, false, m, Options{Key: &differ.DigestKey{1}, CopyMemory: twinMemory{memory: m}})
	x.say(t, msgReply)
	state := m.state()
	x.carry(t, state[:len(state)-5000])
}

// TestCutFreesARound: a secondary that freezes before it answers does not hold the primary.
func TestCutFreesARound(t *testing.T) {
	m := &memory{pages: make([][pageSize]byte, 512)}
	twin := twinMemory{memory: m, reading: make(chan struct{})}
	x := newRoundChain(t, false, m, Options{Key: &differ.DigestKey{1}, CopyMemory: twin})
	defer close(twin.reading)
	x.say(t, msgReply)
	go io.Copy(io.Discard, x.sec)
	send(t, x.prim, m.state())
	twin.reading <- struct{}{}
	x.rp.Cut()
	if _, err := x.prim.Read(make([]byte, 1)); err == nil {
		t.Error("QEMU's stream goes on")
	}
}

// TestFirstCopyWaitsForTheSecondary: memory that compresses to nothing does not pile up behind a
// slow QEMU.
func TestFirstCopyWaitsForTheSecondary(t *testing.T) {
	key := &differ.DigestKey{1}
	x := newChainOf(t, false, Options{
		Pages: 16, Key: key, Memory: twinMemory{memory: &memory{}}, manners: []manner{coded},
	}, Options{Key: key})
	stream := bytes.Repeat([]byte{0xcc}, 32<<20)
	go x.prim.Write(stream) // a failure shows at the other end
	const piece, most = 1 << 20, (mostMarks + 3) * markEvery
	for taken := 0; taken < len(stream); taken += piece {
		time.Sleep(5 * time.Millisecond) // the secondary is slow
		if ahead := int(x.rp.Stats().Forward) - taken; ahead > most {
			t.Fatalf("the primary is %d bytes ahead", ahead)
		}
		expect(t, x.sec, stream[:piece])
	}
}

// TestAnswersStayOutOfMessages: an answer between the halves of a message of QEMU changes neither.
func TestAnswersStayOutOfMessages(t *testing.T) {
	messages := append(word(msgReply), "\x00\x02\x00\x04\xc0\x1d\x00\x00"...) // a pong that looks like an answer
	messages = append(messages, word(msgLoaded)...)
	for cut := range len(messages) {
		var wire bytes.Buffer
		w := answerWriter{to: &wire}
		w.Write(messages[:cut])
		must.OK(t, w.writeAnswer(differ.Answer{Bits: []byte("bits"), Interim: cut%2 == 0}))
		w.Write(messages[cut:])
		answers := make(chan differ.Answer, 1)
		got, err := io.ReadAll(&answerReader{from: bufio.NewReader(iotest.OneByteReader(&wire)), answers: answers})
		if err != nil || !bytes.Equal(got, messages) || len(answers) != 1 || string((<-answers).Bits) != "bits" {
			t.Errorf("cut at %d: %x, %v", cut, got, err)
		}
	}
}

// FuzzAnswers: whatever comes on the back channel, no more than that reaches QEMU.
func FuzzAnswers(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x02\xc0\x1d\x00\x01x"))
	f.Add([]byte("\xc0\x1e\x00\x01x\xc0\x1e\x00\x00"))
	f.Fuzz(func(t *testing.T, back []byte) {
		got, _ := io.ReadAll(&answerReader{from: bufio.NewReader(bytes.NewReader(back)), answers: make(chan differ.Answer, 1)})
		if len(got) > len(back) {
			t.Errorf("%d bytes of %d", len(got), len(back))
		}
	})
}

// TestZerosStayOutOfTheFirstCopy: in each way in which the first copy may travel.
func TestZerosStayOutOfTheFirstCopy(t *testing.T) {
	head := []byte("QEVM\x00\x00\x00\x03\x01\x00\x00\x00\x02\x03ram\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x10" +
		"\x03\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x02\x06pc.ram\x00")
	var zeros []byte
	for page := uint64(1); page < 64; page++ {
		zeros = append(binary.BigEndian.AppendUint64(zeros, page*pageSize|0x22), 0)
	}
	tail := []byte("\x00\x00\x00\x00\x00\x00\x00\x10devices")
	both(t, func(t *testing.T, encrypt bool) {
		for _, primary := range []Options{{}, {Pages: 16, manners: []manner{coded}}, {Pages: 16, manners: []manner{whole}}} {
			x := newChainOf(t, encrypt, primary, Options{CopyMemory: twinMemory{memory: &memory{pages: make([][pageSize]byte, 64)}}})
			send(t, x.prim, bytes.Join([][]byte{head, zeros, tail}, nil))
			expect(t, x.sec, append(head, tail...))
			x.carry(t, zeros) // as in a checkpoint
			if got := x.rs.Stats().Untouched; got != 63*pageSize {
				t.Errorf("%d bytes were left out", got)
			}
		}
	})
}

// observedMemory counts the pages that rounds have found.
type observedMemory struct {
	twinMemory
	found atomic.Int64
}

func (m *observedMemory) ObserveRound(_, found int) { m.found.Add(int64(found)) }

// TestDigestsReturnInSmallCheckpoints: the bound on pauses keeps checkpoints small while the
// secondary lacks their pages. When it has them again, such checkpoints must find that out.
func TestDigestsReturnInSmallCheckpoints(t *testing.T) {
	const pages = directMost * 3 / 4 / pageSize
	key := &differ.DigestKey{1}
	m, copied := &memory{pages: make([][pageSize]byte, pages)}, &memory{pages: make([][pageSize]byte, pages)}
	observed := &observedMemory{memory: m}
	x := newChainOf(t, false, Options{
		Pages: 16, Key: key, Memory: observed, manners: []manner{coded},
	}, Options{Key: key, CopyMemory: twinMemory{memory: copied}})
	x.carry(t, m.state())
	x.say(t, msgReady)
	var equal uint64
	checkpoint := func(lags bool) Checkpoint {
		state := m.state()
		if !lags {
			copied.mu.Lock()
			copy(copied.pages, m.pages)
			copied.mu.Unlock()
		}
		x.carry(t, word(1)) // the request
		x.say(t, msgReply)
		x.carry(t, state)
		x.say(t, msgReceived)
		x.say(t, msgLoaded)
		r := <-x.records
		equal += r.Equal
		return r
	}
	for range 10 {
		checkpoint(true)
	}
	for range probeEvery/(pages*pageSize) + 2 {
		checkpoint(false)
	}
	if r := checkpoint(false); r.Equal < r.Bytes*8/10 {
		t.Errorf("the secondary has all pages again, and they are still sent: %+v", r)
	}
	if found := uint64(observed.found.Load()) * pageSize; found != equal {
		t.Errorf("%d bytes were observed, and %d were equal", found, equal)
	}
}

// TestWholePagesDoNotShutDigestsOut is a model of checkpoints of 3 MiB. While the secondary lags,
// whole pages win by a little. On a slow wire digests return soon after the lag, and one more miss
// does not end them. On a fast one, whole pages stay.
func TestWholePagesDoNotShutDigestsOut(t *testing.T) {
	const size = 3 << 20
	// run returns how many of n checkpoints were sent whole, and how many found their pages.
	run := func(s *sender, wire float64, n int, lags bool) (wholes, finding int) {
		for range n {
			perByte, sent := wire, uint64(size)
			if s.choice.now.whole() {
				wholes++
			} else {
				perByte = max(1.1*wire, 2)
				if s.rounds.base = s.wire.Load(); s.rounds.countDirect() <= directLeast {
					s.rounds.probed, s.rounds.direct = s.rounds.base, directMost
					if !lags {
						perByte, sent, s.rounds.direct = 2, size/50, 0
						finding++
					}
				}
			}
			s.wire.Add(sent)
			s.chooseNext(size, time.Duration(perByte*size))
		}
		return wholes, finding
	}
	newSender := func() *sender {
		return &sender{Relay: &Relay{}, rounds: rounds{offerer: &differ.Offerer{}, direct: directLeast}}
	}
	for lag := 40; lag < 80; lag++ {
		s := newSender()
		if run(s, 8.5, lag, true); s.choice.home != whole {
			t.Fatalf("whole pages have not won in %d checkpoints", lag)
		}
		if _, finding := run(s, 8.5, 20, false); finding < 15 {
			t.Fatalf("after %d checkpoints with a lag, only %d of 20 find their pages", lag, finding)
		}
		run(s, 8.5, 1, true)
		if _, finding := run(s, 8.5, 20, false); finding < 15 || s.choice.home != coded {
			t.Fatalf("after one more miss, only %d of 20 find their pages", finding)
		}
	}
	if wholes, _ := run(newSender(), 0.85, 1000, true); wholes < 950 {
		t.Errorf("at 10 Gbit/s, only %d of 1000 checkpoints are sent whole", wholes)
	}
}

// unknownMemory cannot tell which pages are untouched.
type unknownMemory struct{ twinMemory }

func (unknownMemory) Touched() ([]uint64, error) { return nil, errors.New("it is in a file") }

// TestZerosThatStayAreReported: with the cause, and only if they do.
func TestZerosThatStayAreReported(t *testing.T) {
	const header, ram = "QEVM\x00\x00\x00\x03", "\x01\x00\x00\x00\x02\x03ram\x00\x00\x00\x00\x00\x00\x00\x04"
	twin := twinMemory{memory: &memory{pages: make([][pageSize]byte, 64)}}
	for _, c := range []struct {
		memory       CopyMemory
		stream, want string
	}{
		{twin, header + ram, ""},
		{twin, header + "\x01\x00\x00\x00\x03\x05novel\x00\x00\x00\x00\x00\x00\x00\x01", `unknown-stream: it contains the section "novel" in version 1`},
		{unknownMemory{twin}, header + ram, "untouched-copied: it is in a file"},
	} {
		set, r := fallback.NewSet(zerolog.Nop()), newRelay(Options{CopyMemory: c.memory})
		r.openZeroFilter(set.Attach(t.Context()))
		must.OK(t, r.deliver(io.Discard, []byte(c.stream)))
		got := ""
		for _, f := range set.List() {
			got += f.Name + ": " + f.Cause
		}
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
