package line

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"
)

type arrival struct {
	number int
	at     time.Duration
}

// sendFrames sends numbered frames of 10,000 bits, one per interval, and returns what arrives.
func sendFrames(s Settings, count int, interval time.Duration) (arrivals []arrival, c Counts) {
	var l Line
	l.Set(s)
	d, data := &l.directions[near], make([]byte, 1250)
	for i := range count {
		binary.BigEndian.PutUint32(data, uint32(i))
		d.admit(time.Duration(i)*interval, data, s, &c)
	}
	for len(d.frames) > 0 {
		at := d.frames[0].due
		arrivals = append(arrivals, arrival{int(binary.BigEndian.Uint32(d.takeDue(at))), at})
	}
	return arrivals, c
}

const ms = time.Millisecond

func TestBurstFillsTheQueue(t *testing.T) {
	got, c := sendFrames(Settings{Rate: 10e6, RTT: 20 * ms, Queue: 2 * ms}, 10, 0)
	if want := []arrival{{0, 11 * ms}, {1, 12 * ms}, {2, 13 * ms}}; !slices.Equal(got, want) || c.Overflowed != 7 {
		t.Errorf("got %v and %+v, want %v", got, c, want)
	}
	if _, c := sendFrames(Settings{Rate: 10e6, Queue: 2 * ms}, 100, ms); c.Overflowed != 0 {
		t.Errorf("at the line's own rate: %+v", c)
	}
	if got, _ := sendFrames(Settings{Rate: 1e3}, maxBytes/1000, 0); len(got) > maxBytes/1250+1 {
		t.Errorf("a queue without a limit holds %d frames", len(got))
	}
}

func TestSharesOfFrames(t *testing.T) {
	s := Settings{RTT: 20 * ms, Loss: 0.02, Reorder: 0.01, Duplicate: 0.04}
	const count = 20000
	got, c := sendFrames(s, count, ms)
	seen, late, highest := map[int]bool{}, 0, 0
	for _, a := range got {
		if a.number < highest && !seen[a.number] {
			late++
		}
		seen[a.number], highest = true, max(highest, a.number)
	}
	for _, share := range []struct {
		name          string
		want          float64
		seen, counted int
	}{{"lost", s.Loss, count - len(seen), c.Lost}, {"reordered", s.Reorder, late, c.Reordered}, {"duplicated", s.Duplicate, len(got) - len(seen), c.Duplicated}} {
		if ratio := float64(share.seen) / count / share.want; ratio < 0.8 || ratio > 1.2 || share.seen != share.counted {
			t.Errorf("%s: %+v of %d frames", share.name, share, count)
		}
	}
	if again, _ := sendFrames(s, count, ms); !slices.Equal(got, again) {
		t.Error("the same seed hits other frames")
	}
	s.Seed++
	if other, _ := sendFrames(s, count, ms); slices.Equal(got, other) {
		t.Error("another seed hits the same frames")
	}
}

func TestShorterRoundTripKeepsTheOrder(t *testing.T) {
	var l Line
	l.Set(Settings{})
	d := &l.directions[near]
	d.admit(0, []byte("first"), Settings{RTT: 20 * ms}, &l.counts)
	d.admit(ms, []byte("second"), Settings{}, &l.counts)
	if early := d.takeDue(9 * ms); early != nil {
		t.Errorf("%s is early", early)
	}
	if got := string(d.takeDue(10*ms)) + " " + string(d.takeDue(10*ms)); got != "first second" || d.bytes != 0 {
		t.Errorf("got %s, and %d bytes are left", got, d.bytes)
	}
}
