package server

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/internal/test/must"
	"colod/internal/util/history"
)

// slowReader is a client that reads when it is told to.
type slowReader struct {
	http.ResponseWriter
	reads sync.Mutex
	mu    sync.Mutex
	got   strings.Builder
}

func (r *slowReader) Write(b []byte) (int, error) {
	r.reads.Lock()
	defer r.reads.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.got.Write(b)
}

func (r *slowReader) Flush() {}

func (r *slowReader) text() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.got.String()
}

// TestSlowReaderOfEvents: a client that reads the events slowly continues where it was. Only
// routine events may be missing then, and the client is informed of that.
func TestSlowReaderOfEvents(t *testing.T) {
	kept, err := history.Open[api.Event](t.TempDir(), history.Options{})
	must.OK(t, err)
	defer kept.Close()
	ctx, cancel := context.WithCancel(t.Context())
	s := &Server{hub: newHub(), kept: kept, log: zerolog.Nop(), ctx: t.Context()}
	s.hub.keep = kept.Add
	reader := &slowReader{ResponseWriter: httptest.NewRecorder()}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.events(reader, httptest.NewRequest("GET", "/v1/events", nil).WithContext(ctx))
	}()
	listening := func() bool {
		s.hub.mu.Lock()
		defer s.hub.mu.Unlock()
		return len(s.hub.subs) > 0
	}
	for !listening() {
		time.Sleep(time.Millisecond)
	}
	const n = 4 * hubQueue
	reader.reads.Lock()
	for i := range n {
		s.Publish(api.Event{Pair: "g", Time: time.Now(), Reason: "a checkpoint"}, true)
		if i%2 == 0 {
			s.Publish(api.Event{Pair: "g", Time: time.Now(), Reason: "a change"}, false)
		}
	}
	reader.reads.Unlock()
	for limit := time.Now().Add(time.Minute); strings.Count(reader.text(), "a change") < n/2; time.Sleep(time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("%d changes of %d", strings.Count(reader.text(), "a change"), n/2)
		}
	}
	s.Publish(api.Event{Pair: "g", Time: time.Now(), Reason: "the last"}, false)
	for !strings.Contains(reader.text(), "the last") {
		time.Sleep(time.Millisecond)
	}
	cancel()
	<-done
	told, last := 0, uint64(0)
	for line := range strings.Lines(reader.text()) {
		var e api.Event
		must.OK(t, json.Unmarshal([]byte(line), &e))
		if e.Reason == tooSlow {
			told++
		} else if e.ID <= last {
			t.Errorf("event %d after %d", e.ID, last)
		}
		last = max(last, e.ID)
	}
	if told == 0 {
		t.Error("he does not learn that some are missing")
	}
}
