package e2e

import (
	"slices"
	"testing"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
	"colod/internal/test/must"
)

// TestBurstOfNewMemory: a quiet VM suddenly writes much new memory. That travels in many small
// checkpoints, partly as digests. The VM keeps its secondary, which has every byte afterwards.
func TestBurstOfNewMemory(t *testing.T) {
	beside(t)
	const size, rate = 100 << 20, 30 << 20
	// Without an idle interval and a limit, only the bound on pauses can cause these checkpoints.
	l := up(t, "burst", lab.Options{Memory: "512M", Wire: "1gbit", Checkpoint: "{idle_interval: 0s, dirty_limit: 0M}"})
	before, file := status(t, l), client.File{Place: guest.InMemory, Number: 2}
	must.OK(t, l.Files().Write(t.Context(), file, size, rate))
	must.OK(t, l.Operate(t.Context(), before.Speaker, "checkpoint", before.Pair))

	var records []api.CheckpointRecord
	var largest, equal uint64
	must.OK(t, api.NewClient(l.Socket(before.Speaker)).Checkpoints(t.Context(), before.Pair, "", func(r api.CheckpointRecord) error {
		records, largest, equal = append(records, r), max(largest, r.Bytes), equal+r.EqualBytes
		return nil
	}))
	t.Logf("%d checkpoints of up to %d MiB; the secondary had %d MiB already", len(records), largest>>20, equal>>20)
	if largest > size*2/3 || equal < size/10 || !slices.ContainsFunc(records, func(r api.CheckpointRecord) bool { return r.Slowed }) {
		t.Errorf("checkpoints: %+v", records)
	}
	typed(t, l, before.Speaker, "report summary", "checkpoint.max_pause is 100 ms")
	if now := status(t, l); now.Generation != before.Generation {
		t.Fatalf("the generation is %d, and was %d\n%s", now.Generation, before.Generation, l.Logs(40))
	}

	fault(t, l, lab.KillQEMU, before.Speaker)
	awaitPrimary(t, l, before)
	must.OK(t, l.Files().Check(t.Context(), map[client.File]int64{file: size}))
}
