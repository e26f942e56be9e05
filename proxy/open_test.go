package proxy

import (
	"testing"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

func TestOpenRequests(t *testing.T) {
	const web, first, second = "192.0.2.10:80", "192.0.2.1:40000", "192.0.2.1:40001"
	var o openRequests
	for i, e := range []struct {
		from, to    string
		flags       uint8
		bytes, want int
	}{
		{first, web, frame.SYN, 0, 0}, {first, web, 0, 10, 1}, {first, web, 0, 10, 1}, {second, web, 0, 10, 2},
		{web, first, 0, 0, 2}, {web, first, 0, 99, 1}, {first, web, 0, 0, 1}, {second, web, frame.FIN, 0, 0},
		{"192.0.2.2:5432", "192.0.2.10:40002", 0, 10, 0}, {first, web, 0, 10, 1},
	} {
		var p frame.Parsed
		frame.Parse(frametest.TCP{Src: frametest.A(e.from), Dst: frametest.A(e.to), Seq: 1, Ack: 1, Flags: frame.ACK | e.flags, Payload: make([]byte, e.bytes)}.Bytes(), &p)
		if e.from == web {
			o.noteOutput(&p)
		} else {
			o.noteInput(1, &p)
		}
		if got := int(o.count.Load()); got != e.want {
			t.Errorf("step %d: %d are open, want %d", i, got, e.want)
		}
	}
	if o.forgetOld(2 * forgottenRequest); o.count.Load() != 0 {
		t.Error("a request without an answer stays open")
	}
}
