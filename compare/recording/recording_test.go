package recording

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/must"
)

// pair is an engine and a describer whose two copies serve HTTP-like responses over many
// connections. The copies cut the responses differently, and some responses have differing dates.
// Each divergence is followed by a checkpoint some time later.
type pair struct {
	e     *compare.Observed
	d     *compare.Describer
	rng   *rand.Rand
	now   int64
	real  int64
	conns []*conn
	toA   []func()
	toB   []compare.Message
	got   uint64
	want  int64 // when the checkpoint that was asked for begins, 0: none

	divergences, releases, acts int
}

type conn struct {
	vm, client frametest.Addr
	iss, siss  uint32
	off        uint32
}

func newPair(seed uint64, rules []compare.Tolerance) *pair {
	cfg := compare.Config{Key: [16]byte{9, 8, 7}, Hold: 20 * time.Millisecond, Tolerances: rules}
	p := &pair{e: compare.NewObserved(cfg), d: compare.NewDescriber(cfg), rng: rand.New(rand.NewPCG(seed, 2)), now: 1e9, real: 1e18}
	p.checkpoint()
	return p
}

func (p *pair) frame(buf []byte) *compare.Frame {
	f := &compare.Frame{Buf: bytes.Clone(buf), KTime: p.real}
	frame.Parse(f.Buf, &f.P)
	return f
}

// act ends a batch, as the data path does: often there is an occasion to tell the other side what
// was released.
func (p *pair) act() {
	if p.acts++; p.acts%3 != 0 {
		p.e.Notify(p.now)
	}
	out := p.e.Out()
	p.releases += len(out.Releases)
	p.toB = append(p.toB, out.Messages...)
	for i := range out.Divergences {
		p.divergences++
		p.want = cmp.Or(p.want, p.now+2e6)
		_ = out.Divergences[i]
	}
	out.Reset()
	o := p.d.Out()
	for _, def := range o.FlowDefs {
		p.toA = append(p.toA, func() { p.e.FlowDef(def.ID, def.Key) })
	}
	for _, d := range o.Descriptors {
		d.Digests = append([][compare.DigestLen]byte(nil), d.Digests...)
		p.toA = append(p.toA, func() { p.e.Descriptor(p.now, &d) })
	}
	for _, r := range o.Raws {
		p.toA = append(p.toA, func() { p.e.Raw(p.now, &r) })
	}
	o.Reset()
}

func (p *pair) pump(n int) {
	for ; n > 0 && len(p.toA) > 0; n-- {
		f := p.toA[0]
		p.toA = p.toA[1:]
		f()
		if n%5 == 0 {
			p.act()
		}
	}
	p.act()
	for len(p.toB) > 0 {
		m := p.toB[0]
		p.toB = p.toB[1:]
		p.d.Message(&m)
		p.got++
		n := p.got
		p.toA = append(p.toA, func() { p.e.Received(p.now, n) })
		p.act()
	}
}

func (p *pair) checkpoint() {
	p.e.BeginCheckpoint(p.now)
	p.act()
	p.pump(1 << 20)
	p.d.Reset(p.now)
	p.act()
	p.pump(1 << 20)
	p.now, p.real = p.now+1e6, p.real+1e6
	p.e.EndCheckpoint(p.now, p.real)
	p.act()
	for _, c := range p.conns {
		c.siss = c.iss
	}
	p.want = 0
}

func (p *pair) open() {
	i := len(p.conns)
	c := &conn{vm: frametest.A("192.0.2.10:80"), client: frametest.A(fmt.Sprintf("198.51.100.7:%d", 20000+i)), iss: p.rng.Uint32(), siss: p.rng.Uint32()}
	p.conns = append(p.conns, c)
	syn := func(iss uint32) []byte {
		return frametest.TCP{Src: c.vm, Dst: c.client, Seq: iss, Ack: 1001, Flags: frame.SYN | frame.ACK, Window: 65000, Options: frametest.SYNOptions(1460, 7, uint32(p.now/1e6), 7)}.Bytes()
	}
	p.d.Secondary(p.now, p.frame(syn(c.siss)))
	p.act()
	p.e.Primary(p.now, p.frame(syn(c.iss)))
	p.act()
	p.pump(1 << 20)
	p.client(c)
}

// client acknowledges what was sent.
func (p *pair) client(c *conn) {
	buf := frametest.TCP{Src: c.client, Dst: c.vm, Seq: 1001, Ack: c.iss + 1 + c.off, Flags: frame.ACK, Window: 65000, Options: frametest.TS(7, uint32(p.now/1e6))}.Bytes()
	var q frame.Parsed
	frame.Parse(buf, &q)
	p.d.Input(p.now, &q)
	p.e.Input(p.now, buf, &q)
	p.act()
}

func (p *pair) answer(c *conn) {
	sec := p.rng.IntN(59)
	other := sec
	if p.rng.IntN(4) == 0 {
		other++
	}
	body := bytes.Repeat([]byte{byte('a' + p.rng.IntN(20))}, p.rng.IntN(4000))
	say := func(s int) []byte {
		return []byte(fmt.Sprintf("HTTP/1.1 200 OK\r\nDate: Sat, 21 Nov 2026 15:09:%02d GMT\r\nContent-Length: %d\r\n\r\n%s", s, len(body), body))
	}
	send := func(iss uint32, data []byte, to func(*compare.Frame)) {
		for at := 0; at < len(data); {
			n := min(len(data)-at, 100+p.rng.IntN(1400))
			to(p.frame(frametest.TCP{Src: c.vm, Dst: c.client, Seq: iss + 1 + c.off + uint32(at), Ack: 1001, Flags: frame.ACK, Window: 500,
				Options: frametest.TS(uint32(p.now/1e6), 7), Payload: data[at : at+n]}.Bytes()))
			at += n
			p.act()
		}
	}
	mine, theirs := say(sec), say(other)
	primary := func() { send(c.iss, mine, func(f *compare.Frame) { p.e.Primary(p.now, f) }) }
	secondary := func() { send(c.siss, theirs, func(f *compare.Frame) { p.d.Secondary(p.now, f) }) }
	if p.rng.IntN(2) == 0 {
		primary()
		p.pump(p.rng.IntN(20))
		secondary()
	} else {
		secondary()
		p.pump(p.rng.IntN(20))
		primary()
	}
	c.off += uint32(len(mine))
}

func (p *pair) step() {
	dt := int64(p.rng.IntN(2e6))
	p.now, p.real = p.now+dt, p.real+dt
	if d := p.e.Deadline(); d != 0 && p.now >= d {
		p.e.Tick(p.now)
		p.act()
	}
	switch {
	case p.want != 0 && p.now >= p.want:
		p.checkpoint()
	case len(p.conns) < 5 || p.rng.IntN(40) == 0 && len(p.conns) < 60:
		p.open()
	default:
		c := p.conns[p.rng.IntN(len(p.conns))]
		p.answer(c)
		p.pump(p.rng.IntN(60))
		if p.rng.IntN(3) > 0 {
			p.pump(1 << 20)
			if p.want == 0 {
				p.client(c)
			}
		}
		if p.rng.IntN(50) == 0 {
			p.e.SetBudget(time.Duration(5+p.rng.IntN(30)) * time.Millisecond)
		}
	}
	if p.rng.IntN(5) == 0 {
		g, c := frametest.A("192.0.2.10:53"), frametest.A("198.51.100.7:1000")
		a := []byte(fmt.Sprint("answer ", p.rng.Uint32()))
		b := a
		if p.rng.IntN(10) == 0 {
			b = []byte(fmt.Sprint("another ", p.rng.Uint32()))
		}
		p.e.Primary(p.now, p.frame(frametest.UDP(frametest.Link{}, g, c, a, false)))
		p.d.Secondary(p.now, p.frame(frametest.UDP(frametest.Link{}, g, c, b, false)))
		p.act()
	}
}

// recordPair makes a recording of steps, beginning somewhere in the middle.
func recordPair(t testing.TB, seed uint64, before, steps int, rules []compare.Tolerance) ([]byte, *pair) {
	p := newPair(seed, rules)
	for range before {
		p.step()
	}
	cfg := compare.Config{Key: [16]byte{9, 8, 7}, Hold: 20 * time.Millisecond, Tolerances: rules}
	w := NewWriter(Header{Host: "a", VM: "guest1"}, cfg, p.e.Snapshot(nil), p.now, p.real)
	p.e.SetObserver(w)
	p.divergences, p.releases = 0, 0
	var out bytes.Buffer
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() {
		done <- w.Stream(ctx, &out, func() error { return nil }, func() (bool, error) { return true, nil })
	}()
	for range steps {
		p.step()
	}
	p.e.SetObserver(nil)
	cancel()
	must.OK(t, <-done)
	return out.Bytes(), p
}

var dates = []compare.Tolerance{{Name: "date", Kind: frame.KindTCP, Port: 80, Header: "Date"}}

// TestReplayIsIdentical: every answer of a replay is the recorded one, wherever the recording
// begins.
func TestReplayIsIdentical(t *testing.T) {
	for seed := range uint64(12) {
		rules := dates
		if seed%2 == 0 {
			rules = nil
		}
		rec, p := recordPair(t, seed, int(seed)*37, 400, rules)
		res, err := Replay(bytes.NewReader(rec), Options{})
		must.OK(t, err)
		if !res.Same || !res.Whole {
			t.Fatalf("seed %d: same %t whole %t: %s", seed, res.Same, res.Whole, res.First)
		}
		if res.Replayed.Releases != uint64(p.releases) || res.Recorded.Divergences == 0 && rules == nil || p.divergences == 0 {
			t.Fatalf("seed %d: %+v, live %d releases, %d divergences", seed, res.Replayed, p.releases, p.divergences)
		}
		if res.Recorded.Divergences != res.Replayed.Divergences || res.Recorded.Needed != res.Replayed.Needed ||
			res.Recorded.Bytes != res.Replayed.Bytes || *res.Recorded.Bytes == 0 {
			t.Fatalf("recorded %+v, replayed %+v", res.Recorded, res.Replayed)
		}
	}
}

// TestReplayOfSilence: the result has all figures, also for a VM that sent nothing.
func TestReplayOfSilence(t *testing.T) {
	rec, _ := recordPair(t, 1, 0, 0, nil)
	res, err := Replay(bytes.NewReader(rec), Options{Other: true})
	must.OK(t, err)
	if b, err := json.Marshal(res.Replayed); err != nil || !bytes.Contains(b, []byte(`"bytes":0`)) {
		t.Errorf("%s, %v", b, err)
	}
}

// readStored returns a recording from testdata, where README says how each was made.
func readStored(t *testing.T, name string) *bytes.Reader {
	packed, err := os.ReadFile("testdata/" + name + ".rec.gz")
	must.OK(t, err)
	z, err := gzip.NewReader(bytes.NewReader(packed))
	must.OK(t, err)
	rec, err := io.ReadAll(z)
	must.OK(t, err)
	return bytes.NewReader(rec)
}

// TestReplayOfRelease: a stored recording of each layout is replayed with the recorded answers.
func TestReplayOfRelease(t *testing.T) {
	for release, want := range map[string]Run{
		"5e641e2": {Releases: 213, Divergences: 14}, "8913c78b": {Releases: 41, Divergences: 5}, "14457e66": {Releases: 110, Divergences: 6},
		"2edf0223": {Releases: 7, Divergences: 1}, "e72ed8ef": {Releases: 41, Divergences: 6},
		"envelopes": {Releases: 38, Divergences: 3},
	} {
		t.Run(release, func(t *testing.T) {
			res, err := Replay(readStored(t, release), Options{})
			must.OK(t, err)
			if !res.Same || !res.Whole || res.Replayed.Releases != want.Releases || res.Replayed.Divergences != want.Divergences {
				t.Errorf("same %t, whole %t, first %q: %+v", res.Same, res.Whole, res.First, res.Replayed)
			}
		})
	}
}

// TestVerdictsOfStoredRecording compares a replay with what the recording's own program has printed
// for it.
func TestVerdictsOfStoredRecording(t *testing.T) {
	res, err := Replay(readStored(t, "e72ed8ef"), Options{})
	must.OK(t, err)
	const want = `{"releases":41,"bytes":7262,"messages":44,"divergences":6,` +
		`"by_reason":{"payload":2,"silence-secondary":4},"tolerated":0,"checkpoints":9,"needed":6}`
	for _, run := range []Run{res.Recorded, res.Replayed} {
		if got, err := json.Marshal(run); err != nil || string(got) != want {
			t.Errorf("got %s, %v\nwant %s", got, err, want)
		}
	}
	if h := res.Header; h.Host != "a" || h.VM != "guest" || res.Events != 475 {
		t.Errorf("%d events of VM %q on host %q", res.Events, h.VM, h.Host)
	}
}

// TestReplayNoticesADifference: the check bites.
func TestReplayNoticesADifference(t *testing.T) {
	rec, _ := recordPair(t, 3, 100, 200, nil)
	h, state, err := begin(bytes.NewReader(rec))
	must.OK(t, err)
	h.HoldNS /= 3
	h.Key[0]++ // no digest fits any more
	other := NewWriter(*h, compare.Config{Key: [16]byte(h.Key), Hold: time.Duration(h.HoldNS)}, state, h.Mono, h.Started.UnixNano()).head
	old := NewWriter(*h, compare.Config{Key: [16]byte{9, 8, 7}, Hold: 20 * time.Millisecond}, state, h.Mono, h.Started.UnixNano()).head
	head := 0
	for i := range rec { // the events follow the two blocks of the header
		if bytes.HasPrefix(rec[i:], state[:64]) {
			head = i + len(state)
			break
		}
	}
	_ = old
	res, err := Replay(bytes.NewReader(append(bytes.Clone(other), rec[head:]...)), Options{})
	must.OK(t, err)
	if res.Same || res.First == "" {
		t.Fatal("another key, and the answers are the same")
	}
}

// TestTolerancesAreTried: with a rule for the date, the date divergences of a recording are gone
// and the others stay.
func TestTolerancesAreTried(t *testing.T) {
	rec, _ := recordPair(t, 8, 50, 500, nil)
	var left []string
	res, err := Replay(bytes.NewReader(rec), Options{Other: true, Tolerances: dates, Diverged: func(_ time.Time, d *compare.Divergence) {
		if d.Key.Kind == frame.KindTCP && d.Reason == compare.ReasonPayload && d.Exact && !bytes.Contains(d.PrimaryAround, []byte("Date:")) {
			left = append(left, string(d.PrimaryAround))
		}
	}})
	must.OK(t, err)
	was, is := res.Recorded, res.Replayed
	if was.ByReason["payload"] == 0 || is.Tolerated == 0 || is.Rules[0].Uses != is.Tolerated {
		t.Fatalf("recorded %+v, replayed %+v", was, is)
	}
	if is.Needed >= was.Needed {
		t.Errorf("%d epochs with a divergence, were %d", is.Needed, was.Needed)
	}
	if len(left) > 0 {
		t.Errorf("%d others, such as %q", len(left), left[0])
	}
}

// TestDamagedRecording: no damage makes Replay panic, and a recording that was cut off runs up to
// there.
func TestDamagedRecording(t *testing.T) {
	rec, _ := recordPair(t, 5, 10, 30, nil)
	for n := 0; n < len(rec); n += 1 + len(rec)/200 {
		res, err := Replay(bytes.NewReader(rec[:n]), Options{})
		if err == nil && (res.Whole || !res.Same) {
			t.Fatalf("cut at %d: %+v", n, res)
		}
		b := bytes.Clone(rec)
		b[n] ^= 0x40
		if res, err := Replay(bytes.NewReader(b), Options{}); err == nil && res.Whole && res.Same {
			t.Fatalf("byte %d changed and nothing noticed", n)
		}
	}
	if _, err := Replay(bytes.NewReader([]byte("something else entirely")), Options{}); !errors.Is(err, ErrFormat) {
		t.Error(err)
	}
}

// TestSlowDisk: a recording that is not taken in time ends early and says so; the data path does
// not wait.
func TestSlowDisk(t *testing.T) {
	w := NewWriter(Header{}, compare.Config{}, nil, 0, 0)
	f := &compare.Frame{Buf: make([]byte, 60000)}
	for range (backlog + 10) * blockLen / 60000 * 2 {
		w.Primary(1, f)
	}
	var out bytes.Buffer
	err := w.Stream(context.Background(), &out, func() error { return nil }, func() (bool, error) { return true, nil })
	if !errors.Is(err, ErrSlow) {
		t.Fatal(err)
	}
}

// TestFrames: the frames of a recording are those of the VM and of its clients, whole and in order.
func TestFrames(t *testing.T) {
	data, _ := recordPair(t, 4, 50, 200, nil)
	h, err := Info(bytes.NewReader(data))
	must.OK(t, err)
	var n [2]int
	last := h.Started
	_, whole, err := Frames(bytes.NewReader(data), func(at time.Time, fromVM bool, ether []byte) error {
		var p frame.Parsed
		frame.Parse(append(make([]byte, frame.VnetLen), ether...), &p)
		if p.Kind != frame.KindTCP && p.Kind != frame.KindUDP || at.Before(last) {
			t.Fatalf("frame %v at %v after %v", p.Kind, at, last)
		}
		last = at
		if fromVM {
			n[0]++
		} else {
			n[1]++
		}
		return nil
	})
	if err != nil || !whole || n[0] < 100 || n[1] < 50 {
		t.Errorf("%d frames of the guest, %d of clients, whole %v, %v", n[0], n[1], whole, err)
	}
	if _, _, err := Frames(bytes.NewReader(data[:40]), nil); err == nil {
		t.Error("no error for half a header")
	}
}
