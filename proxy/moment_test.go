package proxy

import (
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// TestWhoWaits: a client waits from its request to the answer. Streams, and clients that nobody
// answers, do not count for long.
func TestWhoWaits(t *testing.T) {
	const ms = int64(time.Millisecond)
	const web, database = "192.0.2.10:80", "192.0.2.10:40001"
	type event struct {
		at       int64 // ms
		from, to string
		bytes    int
	}
	for _, c := range []struct {
		name   string
		events []event
		at     int64 // ms
		want   bool
	}{
		{"nobody has asked", nil, 1, false},
		{"a request", []event{{1, "192.0.2.1:40000", web, 10}}, 5, true},
		{"an answer", []event{{1, "192.0.2.1:40000", web, 10}, {4, web, "192.0.2.1:40000", 500}}, 5, false},
		{"one of two clients has its answer", []event{{1, "192.0.2.1:40000", web, 10}, {2, "192.0.2.1:40001", web, 10}, {4, web, "192.0.2.1:40000", 500}}, 5, true},
		{"the next request", []event{{1, "192.0.2.1:40000", web, 10}, {4, web, "192.0.2.1:40000", 500}, {5, "192.0.2.1:40000", web, 10}}, 6, true},
		{"a client that waits for news", []event{{1, "192.0.2.1:40000", web, 10}}, 200, false},
		{"a request after something that nobody has answered", []event{{1, "192.0.2.1:40000", web, 10}, {190, "192.0.2.1:40000", web, 10}}, 200, true},
		{"an upload", []event{{1, "192.0.2.1:40000", web, 1400}, {90, "192.0.2.1:40000", web, 1400}, {180, "192.0.2.1:40000", web, 1400}}, 200, false},
		{"a download", []event{{1, web, "192.0.2.1:40000", 1400}, {2, "192.0.2.1:40000", web, 0}}, 3, false},
		{"the guest has asked a database", []event{{1, database, "192.0.2.2:5432", 50}, {2, "192.0.2.2:5432", database, 500}}, 3, false},
	} {
		var a asked
		for _, e := range c.events {
			var p frame.Parsed
			frame.Parse(frametest.TCP{Src: frametest.A(e.from), Dst: frametest.A(e.to), Seq: 1, Ack: 1, Flags: frame.ACK, Payload: make([]byte, e.bytes)}.Bytes(), &p)
			if e.from == web || e.from == database {
				a.noteAnswer(&p)
			} else {
				a.noteRequest(e.at*ms, &p)
			}
		}
		if got := a.isClientWaiting(c.at * ms); got != c.want {
			t.Errorf("%s: somebody waits: %t, want %t", c.name, got, c.want)
		}
	}
}

// TestMoment: the moment for a checkpoint is when the response has left, not when the VM has
// written it.
func TestMoment(t *testing.T) {
	d := newDuplex(t, 100)
	d.a.direct = &Direct{Proxy: d.a}
	if err := d.step(); err != nil {
		t.Fatal(err)
	}
	found := 0
	look := func() int { d.a.pri.lookForMoment(d.a.nowMono); return found }
	request := frametest.TCP{Src: frametest.A("192.0.2.1:40000"), Dst: frametest.A("192.0.2.10:80"), Seq: 1, Ack: d.seq, Flags: frame.ACK, Payload: []byte("?")}.Bytes()
	var p frame.Parsed
	frame.Parse(request, &p)
	d.a.pri.mirrorInput(d.a, 10, request, &p)
	d.a.Moment(func() { found++ })
	if look() != 0 {
		t.Fatal("a checkpoint may come while a client waits")
	}
	if err := d.step(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if look() != 1 {
			t.Fatalf("told %d times that the client has its answer, want once", found)
		}
	}
	d.a.pri.engine.Primary(d.a.nowMono, d.take(d.a))
	d.a.Moment(func() { found++ })
	if look() != 1 {
		t.Error("a checkpoint may come while output of the guest is held")
	}
	d.a.pri.buffered = true
	if look() != 2 {
		t.Error("in an epoch, output waits for the checkpoint, and the checkpoint for the output")
	}
}
