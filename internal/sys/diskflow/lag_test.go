package diskflow

import (
	"strings"
	"testing"
	"time"
)

// TestLag has a VM write, flush and think in turns for an hour. A sick disk is found within 45 s.
func TestLag(t *testing.T) {
	const look = 200
	for name, c := range map[string]struct {
		write, flush, think int // ms
		bytes               uint64
		isLinkBusy          bool
		says                string
	}{
		"a spinning disk":                 {1, 46, 0, 4096, false, ""},
		"bulk writes to one":              {400, 2001, 0, 32 << 20, false, ""},
		"distant hosts":                   {40, 43, 0, 4096, false, ""},
		"a slow flush now and then":       {1, 2000, 10_000, 4096, false, ""},
		"a link that the copy has filled": {300, 311, 20, 4096, true, ""},
		"as slow as the primary's disk":   {1, 600, 600, 4096, false, ""},
		"a dying disk":                    {1, 400, 60, 4096, false, "it is too slow"},
		"a dying disk during a copy":      {20, 421, 60, 4096, true, "it is too slow"},
		"a congested link":                {300, 311, 20, 4096, false, "it or the link to it is too slow"},
	} {
		var lag Lag
		said, now, turn := "", 0, c.write+c.flush+c.think
		for ; said == "" && now < 3600_000; now += look {
			n, at := uint64(now/turn), now%turn
			b := Backlog{Oldest: 2*n + 1, Answers: 2 * n, Bytes: (n + 1) * c.bytes}
			if at >= c.write+c.flush {
				b.Oldest, b.Answers = 0, b.Answers+2
			} else if at >= c.write {
				b.Oldest, b.Answers, b.IsFlushing = b.Oldest+1, b.Answers+1, true
			}
			said = lag.Look(look*time.Millisecond, b, c.isLinkBusy)
		}
		if !strings.HasPrefix(said, c.says) || said != "" && (c.says == "" || now > 45_000) {
			t.Errorf("%s: after %d s: %q, want %q", name, now/1000, said, c.says)
		}
		if said != "" && lag.Look(look*time.Millisecond, lag.last, c.isLinkBusy) == "" {
			t.Errorf("%s: the verdict ends between two answers", name)
		}
		if said := lag.Look(look*time.Millisecond, Backlog{Oldest: 2, Answers: 1}, false); said != "" {
			t.Errorf("%s: the next session inherits %q", name, said)
		}
	}
}
