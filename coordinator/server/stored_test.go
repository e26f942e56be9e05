package server

import (
	"testing"

	"github.com/rs/zerolog"

	"colod/internal/test/must"
	"colod/internal/test/stored"
)

func TestStoredCheckpoints(t *testing.T) {
	f := stored.Copy(t, "a/checkpoints/00000001.jsonl")
	h := openCkptHistory(f.StateDir, zerolog.Nop())
	defer h.close()
	var all []ckptLine
	must.OK(t, h.store.Read(func(l ckptLine) bool { all = append(all, l); return true }))
	f.CheckWhole(t, all)
}
