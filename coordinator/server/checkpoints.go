package server

import (
	"encoding/json"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/internal/util/history"
	"colod/internal/util/usertext"
)

// Each driver keeps the records of its VM's latest checkpoints in memory. This file saves them to
// disk once a second, and serves the records from both places as one list.

// ckptLine is one line of the history on disk. It holds a VM's checkpoints of about one second, so
// that a VM with many checkpoints per second does not keep the disk busy.
type ckptLine struct {
	VM   string                 `json:"pair"`
	List []api.CheckpointRecord `json:"list"`
}

// maxCkptLine is the most records in a line. It keeps a line below history.MaxLine, because a
// record has less than 600 bytes, unless it lists many reasons.
const maxCkptLine = 64

// ckptHistory stores the checkpoint records of all VMs on disk. The server's sampling goroutine
// fills it from the drivers' ring buffers.
type ckptHistory struct {
	store *history.Store[ckptLine]

	mu   sync.Mutex
	next map[*driver.Driver]int // number of the first record that is not stored yet
}

func openCkptHistory(stateDir string, log zerolog.Logger) *ckptHistory {
	s, err := history.Open[ckptLine](filepath.Join(stateDir, "checkpoints"), history.Options{})
	if err != nil {
		log.Error().Err(err).Msg("records of checkpoints are not kept on disk")
	}
	return &ckptHistory{store: s, next: map[*driver.Driver]int{}}
}

// keep stores the records that the drivers have made since the last call.
func (h *ckptHistory) keep(drivers []*driver.Driver) {
	if h == nil {
		return // the server has not opened the history
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range drivers {
		list, next := d.Checkpoints(h.next[d])
		h.next[d] = next
		for len(list) > 0 {
			n := min(len(list), maxCkptLine)
			h.store.Add(ckptLine{VM: d.Name(), List: list[:n]})
			list = list[n:]
		}
	}
	maps.DeleteFunc(h.next, func(d *driver.Driver, _ int) bool { return !slices.Contains(drivers, d) })
}

// read calls fn for a VM's records from since on, oldest first, until fn returns false. inMemory
// returns the driver's records. These may reach further back than the records on disk, because all
// VMs share the space there.
func (h *ckptHistory) read(vm string, inMemory func() []api.CheckpointRecord, since time.Time, fn func(api.CheckpointRecord) bool) error {
	var newest api.CheckpointRecord // on disk
	more := true
	offer := func(r api.CheckpointRecord) {
		if more && !r.Time.Before(since) {
			more = fn(r)
		}
	}
	err := h.store.Read(func(l ckptLine) bool {
		if l.VM != vm || len(l.List) == 0 {
			return true
		}
		// Before the VM's first line on disk come the older records that only memory still has.
		if newest.Time.IsZero() {
			list := inMemory()
			l.List = slices.Concat(list[:max(findRecord(list, l.List[0]), 0)], l.List)
		}
		for _, newest = range l.List {
			offer(newest)
		}
		return more
	})
	if err != nil {
		return err
	}
	list := inMemory()
	// Last come the records that are not on disk yet.
	for _, r := range list[findRecord(list, newest)+1:] {
		offer(r)
	}
	return nil
}

// findRecord returns the index of r in list, or -1. It cannot search by time alone, because the
// host's clock may have been set back.
func findRecord(list []api.CheckpointRecord, r api.CheckpointRecord) int {
	return slices.IndexFunc(list, func(l api.CheckpointRecord) bool { return l.N == r.N && l.Time.Equal(r.Time) })
}

func (h *ckptHistory) close() error {
	if h == nil {
		return nil
	}
	return h.store.Close()
}

// checkpoints streams a VM's checkpoint records, one JSON object per line, oldest first. Without
// the parameter since, it sends only the records in memory.
func (s *Server) checkpoints(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	q := r.URL.Query().Get("since")
	var from time.Time
	if q != "" {
		var err error
		if from, err = usertext.ParseSince(q, time.Now()); err != nil {
			refuse(w, http.StatusBadRequest, "since "+err.Error())
			return
		}
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("Cache-Control", "no-store")
	enc := json.NewEncoder(w)
	send := func(c api.CheckpointRecord) bool { return enc.Encode(c) == nil }
	inMemory := func() []api.CheckpointRecord {
		list, _ := d.Checkpoints(0)
		return list
	}
	if q == "" {
		for _, c := range inMemory() {
			if !send(c) {
				return
			}
		}
		return
	}
	if err := s.ckpts.read(d.Name(), inMemory, from, send); err != nil {
		s.log.Warn().Err(err).Msg("the records of checkpoints on disk cannot be read")
	}
}
