package activitylog

import (
	"testing"
	"time"
)

func TestToll(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		wait, pause time.Duration
		fails       bool
	}{
		"a spinning disk":          {20 * ms, 0, false},
		"rare syncs beside a bulk": {500 * ms, 2000 * ms, false},
		"a dying disk":             {200 * ms, 100 * ms, true},
	} {
		var toll Toll
		var err error
		for now, n := time.Unix(0, 0), 0; n < 100 && err == nil; now, n = now.Add(c.wait+c.pause), n+1 {
			for range 32 { // writes that share the sync
				err = toll.AddWait(now, now.Add(c.wait))
			}
		}
		if (err != nil) != c.fails {
			t.Errorf("%s: %v", name, err)
		}
	}
}
