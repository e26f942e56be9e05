package bounded

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	lineWait = 20 * time.Millisecond // Write waits so long, and then the log counts as late
	// lateRest is how long nobody waits for a log that was late, so a slow one costs little.
	lateRest  = 5 * time.Second
	mostQueue = 1 << 20         // bytes that may wait; further lines are dropped
	flushWait = 2 * time.Second // how long Flush waits for the log
)

// Writer passes lines to a log that may stop taking them. While it keeps up, a line is written when
// Write returns, so a crash loses none. Otherwise lines are queued, and at last dropped.
type Writer struct {
	Out io.Writer
	// Lost returns the line that stands for dropped ones.
	Lost func(lines int) []byte

	mu      sync.Mutex
	queue   [][]byte
	size    int
	dropped int
	drained chan struct{} // is closed when all is written; nil: it is
	lateAt  time.Time
}

// Write never fails, because there is no other log to report that to.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	if w.dropped > 0 || w.size > mostQueue {
		w.dropped++
	} else {
		w.queue, w.size = append(w.queue, bytes.Clone(line)), w.size+len(line)
	}
	if w.drained == nil {
		w.drained = make(chan struct{})
		go w.drain()
	}
	keepsUp := time.Since(w.lateAt) > lateRest
	w.mu.Unlock()
	if keepsUp {
		w.awaitDrained(lineWait)
	}
	return len(line), nil
}

// Flush gives the log a last moment for the queued lines.
func (w *Writer) Flush() { w.awaitDrained(flushWait) }

func (w *Writer) awaitDrained(limit time.Duration) {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(limit):
		w.mu.Lock()
		defer w.mu.Unlock()
		w.lateAt = time.Now()
	}
}

func (w *Writer) drain() {
	for lines := w.takeLines(); lines != nil; lines = w.takeLines() {
		for _, line := range lines {
			_, _ = w.Out.Write(line)
		}
	}
}

func (w *Writer) takeLines() [][]byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.queue
	if w.dropped > 0 {
		lines = append(lines, w.Lost(w.dropped))
	}
	if w.queue, w.size, w.dropped = nil, 0, 0; lines == nil {
		close(w.drained)
		w.drained = nil
	}
	return lines
}
