package flooded

import (
	"bytes"
	"slices"
	"testing"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

func TestSelectSegments(t *testing.T) {
	const now, syn, ack = 100 * maxAge, frame.SYN, frame.ACK
	type sent struct {
		flags    uint8
		text     string
		isWanted bool
		isEarly  bool   // it came before the primary's last input or checkpoint
		client   uint16 // its port
		port     int
		age      int64
	}
	for name, story := range map[string][]sent{
		"a new connection":         {{flags: syn, isWanted: true}},
		"the VM's own connection":  {{flags: syn | ack, isWanted: true}},
		"a retransmitted SYN":      {{flags: syn}, {flags: syn, isWanted: true}},
		"a SYN that was answered":  {{flags: syn}, {flags: ack}, {flags: ack, text: "a", isWanted: true}},
		"what the primary has had": {{flags: syn, client: 1, isEarly: true}, {flags: ack, text: "a", client: 2, isEarly: true}, {flags: syn, isWanted: true}},
		"a SYN with a request":     {{flags: syn, text: "a"}},
		"data and the end":         {{flags: ack, text: "a", isWanted: true}, {flags: ack | frame.FIN, isWanted: true}, {flags: ack, isWanted: true}},
		"acknowledgements":         {{flags: ack}, {flags: ack}, {flags: ack, isWanted: true}},
		"a reset":                  {{flags: ack, text: "a"}, {flags: ack, text: "b"}, {flags: frame.RST}},
		"ports that are reused":    {{flags: ack, text: "a"}, {flags: ack | frame.FIN}, {flags: syn, isWanted: true}},
		"a copy on a blocked port": {{flags: syn, isWanted: true}, {flags: syn, port: 1, isWanted: true}},
		"old segments":             {{flags: ack, text: "a", age: maxAge + 1}, {flags: ack, text: "b", age: maxAge, isWanted: true}},
		"a clock that was set":     {{flags: ack, text: "a", age: -maxAge - 1}},
	} {
		build := func(s sent) []byte {
			return frametest.TCP{Src: frametest.Addr{IP: frametest.A("192.0.2.1:0").IP, Port: s.client}, Dst: frametest.A("192.0.2.10:7"),
				Seq: 5, Flags: s.flags, Payload: []byte(s.text)}.Bytes()
		}
		var all, want []segment
		since := int64(0)
		for _, s := range story {
			if s.isEarly {
				s.age, since = 1, now-1
			}
			if all = append(all, segment{s.port, now - s.age, build(s)}); s.isWanted {
				want = append(want, all[len(all)-1])
			}
		}
		if got := selectSegments(all, since, now); !slices.EqualFunc(got, want, func(a, b segment) bool { return &a.buf[0] == &b.buf[0] }) {
			t.Errorf("%s: %d segments are selected, want %d", name, len(got), len(want))
		}
	}
}

// FuzzKeep fills a ring with frames of any size. It must hold the newest ones unchanged, and as
// many as its limits allow. Only TCP is selected from them.
func FuzzKeep(f *testing.F) {
	f.Add(makeRequest(cardMAC, "a"), []byte{0}, uint16(3*maxSegments))
	f.Add(makeRequest(cardMAC, "a", 5, 6), []byte{255, 0, 77, 3}, uint16(900))
	f.Add([]byte{}, []byte{128}, uint16(300))
	f.Fuzz(func(t *testing.T, head, sizes []byte, count uint16) {
		if len(sizes) == 0 || len(head) > 256 {
			return
		}
		build := func(i int) []byte {
			return append(slices.Clone(head), bytes.Repeat([]byte{byte(i)}, 256*int(sizes[i%len(sizes)]))...)
		}
		var r ring
		total := int(count) % (4 * maxSegments)
		for i := range total {
			r.add(segment{ktime: int64(i), buf: build(i)})
		}
		kept, size := r.list(), 0
		for i, s := range kept {
			if n := total - len(kept) + i; s.ktime != int64(n) || !bytes.Equal(s.buf, build(n)) {
				t.Fatalf("segment %d of %d is missing or changed", n, total)
			}
			size += len(s.buf)
		}
		if len(kept) < min(total, maxSegments) && size < maxBytes-3<<16 {
			t.Errorf("only %d segments with %d bytes are kept", len(kept), size)
		}
		for _, s := range selectSegments(kept, -1, 0) {
			var pd frame.Parsed
			if frame.Parse(s.buf, &pd); pd.Kind != frame.KindTCP {
				t.Errorf("a frame of the kind %v is selected", pd.Kind)
			}
		}
	})
}
