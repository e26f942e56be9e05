package server

import (
	"testing"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/internal/test/must"
	"colod/internal/test/stored"
	"colod/internal/util/history"
)

func TestStoredCheckpoints(t *testing.T) {
	f := stored.Copy(t, "a/checkpoints/00000001.jsonl")
	h := openCkptHistory(f.StateDir, zerolog.Nop())
	defer h.close()
	var all []ckptLine
	must.OK(t, h.store.Read(func(l ckptLine) bool { all = append(all, l); return true }))
	f.CheckWhole(t, all)
}

func TestStoredEvents(t *testing.T) {
	f := stored.Copy(t, "a/events/00000001.jsonl")
	store, err := history.Open[api.Event](f.Dir, history.Options{})
	must.OK(t, err)
	defer store.Close()
	var all []api.Event
	must.OK(t, store.Read(func(e api.Event) bool { all = append(all, e); return true }))
	f.CheckWhole(t, all)
}
