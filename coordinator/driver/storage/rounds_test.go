package storage

import (
	"testing"
	"time"
)

func TestIsRoundDue(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for name, c := range map[string]struct {
		size    int64
		written uint64
		age     time.Duration
		due     bool
	}{
		"an idle VM":                       {0, 0, time.Hour, false},
		"an old write":                     {mib, 4096, roundAge, true},
		"a database's working set":         {4 * gib, 100 * mib, time.Minute, false},
		"a journal that is written around": {32 * mib, 10 * gib, time.Minute, false},
		"a large file":                     {300 * mib, 270 * mib, roundPoll, true},
		"more than a resync may read":      {9 * gib, 10 * mib, roundPoll, true},
	} {
		if got := isRoundDue(c.size, c.written, c.age); got != c.due {
			t.Errorf("%s: due is %v", name, got)
		}
	}
}
