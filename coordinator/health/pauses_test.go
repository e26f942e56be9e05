package health

import (
	"strings"
	"testing"

	"colod/coordinator/api"
)

// TestMisses: all that a client waits counts, and the advice fits the longest pause.
func TestMisses(t *testing.T) {
	short, long := api.CheckpointRecord{BufferMS: 500, StopMS: 100}, api.CheckpointRecord{RequestMS: 30, StopMS: 70, ReleaseMS: 1}
	for _, c := range []struct {
		longest api.CheckpointRecord
		want    []string
	}{
		{api.CheckpointRecord{RequestMS: 600, StopMS: 40, Bytes: 50 << 20, Relaxed: true}, []string{"slow disk"}},
		{api.CheckpointRecord{StopMS: 640, Bytes: 1 << 20, Relaxed: true}, []string{"Little memory", "raise checkpoint.max_pause"}},
		{api.CheckpointRecord{StopMS: 640, Bytes: 70 << 20, Relaxed: true}, []string{"70 MiB", "max_slowdown_percent", "network"}},
		{api.CheckpointRecord{StopMS: 640, Bytes: 3 << 20, ZeroPages: 1536 << 8, Relaxed: true}, []string{"1539 MiB", "max_slowdown_percent", "processors"}},
		{api.CheckpointRecord{StopMS: 640, Bytes: 400 << 20, WireBytes: 9 << 20}, []string{"400 MiB", "planned", "processors"}},
	} {
		records := []api.CheckpointRecord{long, short, c.longest, long}
		m := FindPauseMisses(records, 100)
		for _, want := range c.want {
			if m.Count != 3 || m.LongestMS != 640 || !strings.Contains(m.Advice, want) {
				t.Errorf("%+v, want 3 up to 640 ms and %q", m, want)
			}
		}
		for _, bound := range []float64{0, 640} {
			if m := FindPauseMisses(records, bound); m != (PauseMisses{}) {
				t.Errorf("with a bound of %v ms: %+v", bound, m)
			}
		}
	}
}
