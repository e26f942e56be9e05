package server

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"colod/coordinator/api"
	"colod/internal/util/usertext"
)

// parseEventQuery reads the parameters of GET /v1/events; now is for durations.
func parseEventQuery(r *http.Request, now time.Time) (api.EventQuery, error) {
	v := r.URL.Query()
	q := api.EventQuery{Pair: v.Get("pair"), Routine: true}
	for _, b := range []struct {
		name string
		set  func(bool)
	}{
		{"follow", func(on bool) { q.NoFollow = !on }},
		{"routine", func(on bool) { q.Routine = on }},
	} {
		if s := v.Get(b.name); s != "" {
			on, err := strconv.ParseBool(s)
			if err != nil {
				return q, fmt.Errorf("%s %q is neither true nor false", b.name, s)
			}
			b.set(on)
		}
	}
	if s := v.Get("since"); s != "" {
		var err error
		if q.Since, err = usertext.ParseSince(s, now); err != nil {
			return q, fmt.Errorf("since %w", err)
		}
		q.All = q.Since.IsZero()
	}
	return q, nil
}

// events streams the events asked for and, unless told not to, all that follow.
func (s *Server) events(w http.ResponseWriter, r *http.Request) {
	q, err := parseEventQuery(r, time.Now())
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("Cache-Control", "no-store")
	enc := json.NewEncoder(w)
	var last uint64
	live := false // what is sent is new, whatever the clock says: it may be set back
	flush := func() error {
		live = true
		return http.NewResponseController(w).Flush()
	}
	send := func(e api.Event) bool {
		if e.ID <= last {
			return true // both on disk and in memory
		}
		last = e.ID
		if q.Pair != "" && e.Pair != q.Pair || e.Routine && !q.Routine || !live && e.Time.Before(q.Since) {
			return true
		}
		return enc.Encode(e) == nil
	}
	for old := q.All || !q.Since.IsZero(); s.follow(r.Context(), old, q.NoFollow, send, flush); old = true {
		// It was slower than the events came: it goes on where it was. Routine ones are not kept.
		if q.Routine && enc.Encode(api.Event{ID: last, Time: time.Now(), Pair: q.Pair, Routine: true, Reason: tooSlow}) != nil {
			return
		}
	}
}

const tooSlow = "this reader is slower than the events come: beginnings and ends of checkpoints are missing here"

// follow gives send the events: those on disk if old says so, the recent ones, and unless told not to, all that follow. It reports whether there are
// more, which came too fast.
func (s *Server) follow(ctx context.Context, old, noFollow bool, send func(api.Event) bool, flush func() error) bool {
	recent, ch := s.hub.listen()
	defer s.hub.leave(ch)
	if old {
		gone := false
		if err := s.kept.Read(func(e api.Event) bool { gone = !send(e); return !gone }); err != nil {
			s.log.Warn().Err(err).Msg("the events on disk cannot be read")
		}
		if gone {
			return false
		}
	}
	for _, e := range recent {
		if !send(e) {
			return false
		}
	}
	if flush() != nil || noFollow {
		return false
	}
	for {
		select {
		case e, ok := <-ch:
			if !ok {
				return true
			}
			if !send(e) || flush() != nil {
				return false
			}
		case <-ctx.Done():
			return false
		case <-s.ctx.Done():
			return false
		}
	}
}

// hub keeps the last events and passes new ones to whoever listens.
type hub struct {
	mu     sync.Mutex
	recent []api.Event
	last   uint64          // ID given last
	keep   func(api.Event) // keeps events on disk; may be nil
	subs   map[chan api.Event]struct{}
}

const (
	hubRecent = 256 // events kept for those who come later
	hubQueue  = 256 // events a slow listener may lag behind before it has to begin again
)

func newHub() *hub { return &hub{subs: map[chan api.Event]struct{}{}} }

// publish passes an event on. Routine ones, of which there are many, are not
// kept for those who come later.
func (h *hub) publish(e api.Event, routine bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last++
	e.ID, e.Routine = h.last, routine
	if !routine {
		if h.keep != nil {
			h.keep(e)
		}
		if len(h.recent) == hubRecent {
			h.recent = append(h.recent[:0], h.recent[1:]...)
		}
		h.recent = append(h.recent, e)
	}
	for ch := range h.subs {
		select {
		case ch <- e:
		default:
			delete(h.subs, ch)
			close(ch)
		}
	}
}

// listen returns the recent events and a channel of those to come, which is
// closed for a listener that is too slow.
func (h *hub) listen() ([]api.Event, chan api.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	ch := make(chan api.Event, hubQueue)
	h.subs[ch] = struct{}{}
	return append([]api.Event(nil), h.recent...), ch
}

func (h *hub) leave(ch chan api.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, ok := h.subs[ch]; ok {
		delete(h.subs, ch)
		close(ch)
	}
}
