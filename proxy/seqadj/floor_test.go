package seqadj

import (
	"testing"

	"github.com/google/gopacket/layers"

	"colod/compare"
	"colod/internal/frame"
)

// takeOver gives a describer one response with the timestamp 1000, in a connection that is older
// than the checkpoint. The VM's clock ticks every tick ns. The client then echoes a timestamp.
// Another connection, as of another machine behind a router VM, has a fast clock.
// takeOver returns the table after a takeover, and the timestamps of the frames that the takeover
// sends.
func takeOver(t *testing.T, tick int64, echo, inheritedOff uint32) (table *Table, sent []uint32) {
	t.Helper()
	const answered, promoted = int64(10e9), int64(10.25e9)
	d := compare.NewDescriber(compare.Config{})
	for ms := range uint32(2) {
		b, p := tcpFrame(t, true, layers.TCP{Options: timestamps(50*ms, 1)}, nil)
		b[p.L4+1]++ // the source port
		frame.Parse(b, p)
		d.Secondary(int64(50*ms)*1e6, &compare.Frame{Buf: b, P: *p})
	}
	b, p := tcpFrame(t, true, layers.TCP{Seq: 100, Ack: 490, Window: 100, Options: timestamps(995, 1)}, nil)
	d.Secondary(answered-5*tick, &compare.Frame{Buf: b, P: *p})
	b, p = tcpFrame(t, true, layers.TCP{Seq: 100, Ack: 500, Window: 100, Options: timestamps(1000, 1)}, []byte("response"))
	d.Secondary(answered, &compare.Frame{Buf: b, P: *p})
	_, in := tcpFrame(t, false, layers.TCP{Seq: 500, Ack: 100, Window: 100, Options: timestamps(2, echo)}, nil)
	d.Input(answered, in)

	table = New()
	table.Add(promoted, compare.Adjusted{Key: p.Key(true), TSOff: inheritedOff})
	frames, adjusted := d.Promote(promoted)
	for _, a := range adjusted {
		table.Add(promoted, a)
	}
	for _, f := range frames {
		table.Out(promoted, f.Buf, &f.P, f.P.Len())
		var got frame.Parsed
		if frame.Parse(f.Buf, &got); got.Key(true) == p.Key(true) {
			sent = append(sent, got.TSVal)
		}
	}
	if len(sent) != 2 {
		t.Fatalf("the takeover sends %d frames, want the response and an acknowledgement", len(sent))
	}
	return table, sent
}

// TestKeptFramesPassPAWS: the client accepts the frames of a takeover, although the former
// primary's last acknowledgement had a newer timestamp.
func TestKeptFramesPassPAWS(t *testing.T) {
	for name, c := range map[string]struct{ echo, inheritedOff, clientHas uint32 }{
		"nothing reports the primary's timestamp": {echo: 990, clientHas: 1040},
		"the primary's clock is far ahead":        {echo: 1300, clientHas: 1360},
		"the second takeover":                     {echo: 990, inheritedOff: 1 << 20, clientHas: 1<<20 + 1040},
		"the second takeover, with a lower clock": {echo: 990, inheritedOff: 1<<32 - 1<<20, clientHas: 1<<32 - 1<<20 + 1040},
		"an echo that no guest has sent":          {echo: 1 << 30, clientHas: 1040},
	} {
		t.Run(name, func(t *testing.T) {
			_, sent := takeOver(t, 1e6, c.echo, c.inheritedOff)
			for _, ts := range sent {
				// A timestamp far in the future would make the client drop all that follows the floor.
				if ahead := int32(ts - c.clientHas); ahead < 0 || ahead > 200 {
					t.Errorf("timestamp %d is sent to a client that has seen %d", ts, c.clientHas)
				}
			}
		})
	}
}

// TestClockPassesFloor: whatever the rate of a connection's clock, it never falls below the
// timestamps of the takeover. After two seconds that holds without rewriting, because the kernel
// then forwards the output.
func TestClockPassesFloor(t *testing.T) {
	for _, tick := range []int64{1e6, 10e6, 15e6, 20e6, 100e6, 500e6, 1e9} {
		for _, idle := range []int64{0.3e9, 1e9, 2.3e9, 30e9, 101e9} {
			table, sent := takeOver(t, tick, 990, 0)
			now := int64(10e9) + idle
			table.Expire(now)
			if idle > 2.25e9 && table.RewritesOutput() {
				t.Errorf("tick of %d ns: the floor is kept after %d ns", tick, idle)
			}
			b, p := tcpFrame(t, true, layers.TCP{Options: timestamps(1000+uint32(idle/tick), 1)}, nil)
			table.Out(now, b, p, 0)
			if got := reparse(t, b).TSVal; got < sent[1] {
				t.Errorf("tick of %d ns: after %d ns, timestamp %d follows %d", tick, idle, got, sent[1])
			}
		}
	}
}

// TestSlackFollowsOwnClock: a floor is far ahead only if the connection's own timestamps have shown
// a fast clock, before or after the last checkpoint.
func TestSlackFollowsOwnClock(t *testing.T) {
	for name, c := range map[string]struct {
		segments       int64
		every          int64  // ms between two segments
		ticks          uint32 // between two segments
		checkpoints    bool   // one before each segment
		late           bool   // the describer gets all segments at once
		echo, released uint32 // ticks beyond the last segment
		want           uint32 // likewise
	}{
		"one segment":                          {segments: 1, want: 2},
		"a segment per tick":                   {segments: 10, every: 1, ticks: 1, want: 100},
		"a retransmission":                     {segments: 2, every: 200, ticks: 200, want: 100},
		"a fast clock, frequent checkpoints":   {segments: 10, every: 10, ticks: 10, checkpoints: true, want: 100},
		"a fast clock, idle for a minute":      {segments: 2, every: 60e3, ticks: 60e3, checkpoints: true, want: 100},
		"a slow clock, idle for a minute":      {segments: 2, every: 60e3, ticks: 120, checkpoints: true, want: 2},
		"a checkpoint advances a slow clock":   {segments: 2, every: 10, ticks: 5, checkpoints: true, want: 2},
		"another connection has had the ports": {segments: 2, every: 1000, ticks: 1 << 20, checkpoints: true, want: 2},
		"a slow clock's segments were queued":  {segments: 2, every: 500, ticks: 5, late: true, want: 2},
		"a forged echo to a slow clock":        {segments: 2, every: 1000, ticks: 2, echo: 500, want: 2},
		"the primary has released a newer one": {segments: 1, released: 40, want: 40},
	} {
		d := compare.NewDescriber(compare.Config{})
		ts, end := uint32(1000), 1e9+c.segments*c.every*1e6
		for i := range c.segments {
			if c.checkpoints {
				d.Reset(0)
			}
			ts += c.ticks
			b, p := tcpFrame(t, true, layers.TCP{Options: timestamps(ts, 1)}, nil)
			now := 1e9 + (i+1)*c.every*1e6
			f := &compare.Frame{Buf: b, P: *p, KTime: now}
			if c.late {
				now = end
			}
			d.Secondary(now, f)
		}
		_, in := tcpFrame(t, false, layers.TCP{Options: timestamps(2, ts+c.echo)}, nil)
		d.Input(end, in)
		defs := d.Out().FlowDefs
		d.Watermark(compare.Watermark{Flow: defs[len(defs)-1].ID, Kind: frame.KindTCP, TSVal: ts + c.released})
		if _, adjusted := d.Promote(end); len(adjusted) != 1 || adjusted[0].LastTS != ts+c.want {
			t.Errorf("%s: got %+v, want the floor %d", name, adjusted, ts+c.want)
		}
	}
}

// TestSYNHasNoFloor: the VM gets back the timestamp that it has sent in its SYN.
func TestSYNHasNoFloor(t *testing.T) {
	for _, off := range []uint32{0, 5000} {
		table := New()
		b, p := tcpFrame(t, true, layers.TCP{SYN: true, Options: timestamps(7, 1)}, nil)
		table.Add(0, compare.Adjusted{Key: p.Key(true), TSOff: off, HasTS: true, LastTS: 7 + off})
		table.Out(1, b, p, 0)
		var got frame.Parsed
		if frame.Parse(b, &got); got.TSVal != 7+off {
			t.Errorf("timestamp %d, want %d", got.TSVal, 7+off)
		}
	}
}
