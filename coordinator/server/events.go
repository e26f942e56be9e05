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

// This file serves GET /v1/events. An event is one change of a VM's state on this host. A "routine"
// event is the beginning or the end of a checkpoint. s.kept stores the other events on disk.

// parseEventQuery reads the parameters of GET /v1/events. A duration in since counts back from now.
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

// events streams the past events that the query selects, and then the new ones, unless follow is
// false.
func (s *Server) events(w http.ResponseWriter, r *http.Request) {
	q, err := parseEventQuery(r, time.Now())
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("Cache-Control", "no-store")
	enc := json.NewEncoder(w)
	var lastID uint64
	// Once live is set, events are new. They are then sent whatever their time is, because the
	// clock may have been set back.
	live := false
	flush := func() error {
		live = true
		return http.NewResponseController(w).Flush()
	}
	send := func(e api.Event) bool {
		if e.ID <= lastID {
			return true // sent already: an event may be both on disk and in memory
		}
		lastID = e.ID
		// The event is of another VM, is routine although the client wants none, or is a past one
		// from before the query's time.
		isUnwanted := q.Pair != "" && e.Pair != q.Pair || e.Routine && !q.Routine || !live && e.Time.Before(q.Since)
		if isUnwanted {
			return true
		}
		return enc.Encode(e) == nil
	}
	for fromDisk := q.All || !q.Since.IsZero(); s.follow(r.Context(), fromDisk, q.NoFollow, send, flush); fromDisk = true {
		// The client has read too slowly, and continues from the stored events. Routine events are
		// not stored, so a client that wants them is informed of the gap.
		if q.Routine && enc.Encode(api.Event{ID: lastID, Time: time.Now(), Pair: q.Pair, Routine: true, Reason: tooSlow}) != nil {
			return
		}
	}
}

const tooSlow = "this reader is slower than the events come: beginnings and ends of checkpoints are missing here"

// follow calls send for the events on disk if old is set, then for the recent events in memory, and
// then for each new one, unless noFollow is set. It returns true if the hub has dropped this
// listener for being too slow, so that the caller has to begin again.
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

// hub numbers the events, keeps the latest ones in memory, and passes new ones to its listeners.
type hub struct {
	mu     sync.Mutex
	recent []api.Event
	last   uint64          // ID of the latest event
	keep   func(api.Event) // keeps events on disk; may be nil
	subs   map[chan api.Event]struct{}
}

const (
	hubRecent = 256 // events kept in memory for later listeners
	hubQueue  = 256 // events a slow listener may lag behind before it has to begin again
)

func newHub() *hub { return &hub{subs: map[chan api.Event]struct{}{}} }

// publish gives an event its ID, and sends it to the listeners. Routine events are not kept for
// later listeners, because there are many.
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
