package pattern

import (
	"io"
	"time"
)

// NewReader returns the first size bytes of a stream, at no more than rate bytes per second. Fill
// computes the bytes from the stream's number, so a receiver can check them. A rate of 0 means no
// limit.
func NewReader(stream uint64, size, rate int64) io.Reader {
	return &reader{stream: stream, size: size, rate: rate, start: time.Now()}
}

type reader struct {
	stream           uint64
	size, rate, done int64
	start            time.Time
}

func (r *reader) Read(b []byte) (int, error) {
	if r.done == r.size {
		return 0, io.EOF
	}
	r.start = Pace(r.start, r.done, r.rate)
	b = b[:min(int64(len(b)), r.size-r.done)]
	Fill(b, r.stream, uint64(r.done))
	r.done += int64(len(b))
	return len(b), nil
}

// maxLag is how much lost time Pace makes up for. More would turn each pause into a burst.
const maxLag = 100 * time.Millisecond

// Pace sleeps until done bytes are due, counted from start at rate bytes per second. It returns
// the start for the next call. A rate of 0 means no limit.
func Pace(start time.Time, done, rate int64) time.Time {
	if rate == 0 {
		return start
	}
	early := time.Until(start.Add(time.Duration(float64(done) / float64(rate) * float64(time.Second))))
	time.Sleep(early)
	return start.Add(max(0, -early-maxLag))
}
