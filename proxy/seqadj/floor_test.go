package seqadj

import (
	"testing"

	"github.com/google/gopacket/layers"

	"colod/compare"
	"colod/internal/frame"
)

// takeOver gives a describer one response with the timestamp 1000, in a connection that is older
// than the checkpoint. The VM's clock ticks every tick ns. The client then echoes a timestamp.
// takeOver returns the table after a takeover, and the timestamps of the frames that the takeover
// sends.
func takeOver(t *testing.T, tick int64, echo, inheritedOff uint32) (table *Table, sent []uint32) {
	t.Helper()
	const answered, promoted = int64(10e9), int64(10.25e9)
	d := compare.NewDescriber(compare.Config{})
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
		frame.Parse(f.Buf, &got)
		sent = append(sent, got.TSVal)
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

// TestClockPassesFloor: whatever the rate of the VM's clock, it never falls below the timestamps of
// the takeover, and an idle connection needs no rewriting in the end. That also holds if the
// describer has seen a faster clock, such as that of another machine behind a router VM.
func TestClockPassesFloor(t *testing.T) {
	for _, tick := range []int64{1e6, 10e6, 15e6, 100e6, 500e6, 1e9} {
		for _, seenTick := range []int64{tick, 1e6} {
			for _, idle := range []int64{0.3e9, 1e9, 2.3e9, 30e9, 101e9} {
				table, sent := takeOver(t, seenTick, 990, 0)
				now := int64(10e9) + idle
				table.Expire(now)
				if idle > 100.25e9 && table.RewritesOutput() {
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
