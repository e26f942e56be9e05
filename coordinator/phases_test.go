package coordinator

import (
	"context"
	"math"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/health/tally"
	"colod/coordinator/pair"
	"colod/internal/test/must"
)

// TestCheckpointsAreRecorded: each checkpoint of a VM is reported with its phases, from memory and
// from disk.
func TestCheckpointsAreRecorded(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	client := p.hosts["a"].client
	for range 3 {
		if _, err := client.Ask(ctx, "g", pair.OpCheckpoint, -1); err != nil {
			t.Fatal(err)
		}
	}
	st := p.await("a", "four checkpoints", func(s api.PairStatus) bool { return s.Checkpoints.Count >= 4 })
	if last := st.Checkpoints.Last; last == nil || last.DelayMS <= 0 || len(st.Checkpoints.PhasesMS) != tally.Phases+1 {
		t.Fatalf("status %+v", st.Checkpoints)
	}
	for _, since := range []string{"", "1h", "all"} {
		var list []api.CheckpointRecord
		must.OK(t, client.Checkpoints(ctx, "g", since, func(c api.CheckpointRecord) error { list = append(list, c); return nil }))
		if len(list) < 4 {
			t.Fatalf("since %q: %d records", since, len(list))
		}
		for i, c := range list {
			sum := c.BufferMS + c.RequestMS + c.TransferMS + c.LoadMS + c.ReleaseMS
			if math.Abs(sum-c.DelayMS) > 1e-3 || math.Abs(c.StopMS-c.TransferMS-c.LoadMS) > 1e-3 || len(c.Reasons) == 0 || c.DelayMS <= 0 {
				t.Errorf("since %q: record %+v: sum %g", since, c, sum)
			}
			if i > 0 && !c.Time.After(list[i-1].Time) {
				t.Errorf("since %q: record %d is not later than the one before", since, i)
			}
		}
	}
	if err := client.Checkpoints(ctx, "g", "lately", nil); err == nil {
		t.Error("a time that is none was taken")
	}
}
