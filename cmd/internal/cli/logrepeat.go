package cli

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"sync"
	"time"
)

// This file summarises log lines that repeat, so that a permanent condition does not push
// everything else out of the host's journal.

const (
	burst    = 60          // lines of one kind that are written as they come
	interval = time.Minute // after the burst, one line is written per interval
	maxKinds = 4096        // lines of further kinds are all written
)

// repeatFilter takes zerolog's lines of JSON. Lines are of one kind if they have the same VM, peer
// and message, apart from digits in the message. A line that stands for others has the field
// "repeats".
type repeatFilter struct {
	out io.Writer

	mu     sync.Mutex
	kinds  map[string]*kind
	key    []byte
	sweeps time.Time // when kinds that have their whole burst back are next forgotten
}

type kind struct {
	rested time.Time   // when it has its whole burst again
	held   []byte      // the newest line that was not written
	count  int         // lines that held stands for
	timer  *time.Timer // writes held
}

// newRepeatFilter returns a Writer that writes to out.
func newRepeatFilter(out io.Writer) *repeatFilter {
	return &repeatFilter{out: out, kinds: map[string]*kind{}}
}

// Write takes one line.
func (w *repeatFilter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	k := w.findKind(line, now)
	if k == nil {
		return w.out.Write(line)
	}
	if k.rested.Before(now) {
		k.rested = now
	}
	if k.count == 0 && k.rested.Sub(now) <= (burst-1)*interval {
		k.rested = k.rested.Add(interval)
		return w.out.Write(line)
	}
	k.held = append(k.held[:0], line...)
	if k.count++; k.count == 1 {
		k.timer = time.AfterFunc(interval, func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.writeHeld(k)
		})
	}
	return len(line), nil
}

// Flush writes the lines that are held back. Call it before the program ends.
func (w *repeatFilter) Flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, k := range w.kinds {
		w.writeHeld(k)
	}
}

func (w *repeatFilter) writeHeld(k *kind) {
	if k.count == 0 {
		return
	}
	k.timer.Stop()
	_, _ = w.out.Write(fmt.Appendf(nil, `{"repeats":%d,%s`, k.count, k.held[1:])) // there is no other log to report it to
	k.count, k.rested = 0, k.rested.Add(interval)
}

// findKind returns the kind of a line, or nil if the line is to be written in any case.
func (w *repeatFilter) findKind(line []byte, now time.Time) *kind {
	_, message, found := bytes.Cut(line, []byte(`"message":"`))
	if !found || line[0] != '{' {
		return nil
	}
	w.key = append(append(w.key[:0], findValue(line, `"pair":"`)...), 0)
	w.key = append(append(w.key, findValue(line, `"peer":"`)...), 0)
	for _, c := range message {
		if c < '0' || c > '9' {
			w.key = append(w.key, c)
		}
	}
	if k := w.kinds[string(w.key)]; k != nil {
		return k
	}
	if now.After(w.sweeps) {
		w.sweeps = now.Add(interval)
		maps.DeleteFunc(w.kinds, func(_ string, k *kind) bool { return k.count == 0 && k.rested.Before(now) })
	}
	if len(w.kinds) >= maxKinds {
		return nil
	}
	k := &kind{}
	w.kinds[string(w.key)] = k
	return k
}

// findValue returns the name that follows prefix. JSON escapes quotes within texts, so prefix
// cannot match there.
func findValue(line []byte, prefix string) []byte {
	_, rest, _ := bytes.Cut(line, []byte(prefix))
	value, _, _ := bytes.Cut(rest, []byte(`"`))
	return value
}
