package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestCheckpointsOnDiskAndInMemory: each record comes once, also if another VM's records have
// pushed it off the disk.
func TestCheckpointsOnDiskAndInMemory(t *testing.T) {
	var all []api.CheckpointRecord
	for n := range 6 {
		all = append(all, api.CheckpointRecord{N: uint64(n + 1), Time: time.Unix(1e9+int64(n), 0)})
	}
	for _, c := range []struct{ onDisk, inMemory []api.CheckpointRecord }{{all[:4], all[2:]}, {all[:3], all[3:]}, {all[3:5], all}, {nil, all}, {all, nil}} {
		h := openCkptHistory(t.TempDir(), zerolog.Nop())
		h.store.Add(ckptLine{VM: "other", List: all})
		h.store.Add(ckptLine{VM: "web", List: c.onDisk})
		var got []uint64
		must.OK(t, h.read("web", func() []api.CheckpointRecord { return c.inMemory }, time.Time{}, func(r api.CheckpointRecord) bool {
			got = append(got, r.N)
			return true
		}))
		if must.OK(t, h.close()); fmt.Sprint(got) != "[1 2 3 4 5 6]" {
			t.Errorf("%d on disk and %d in memory give %v", len(c.onDisk), len(c.inMemory), got)
		}
	}
}
