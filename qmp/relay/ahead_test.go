package relay

import (
	"testing"
	"time"
)

// TestLooksAheadFollowTheirGain: a guest has 8 MiB of busy pages, and a checkpoint every 300 ms. The relay
// spends a tenth of a processor on them only while that takes bytes out of the checkpoints.
func TestLooksAheadFollowTheirGain(t *testing.T) {
	const (
		pages, perPage = 2048, 3 * time.Microsecond
		epoch, phase   = 300 * time.Millisecond, 20 * time.Second
	)
	var f foresight
	now, left := time.Unix(1, 0), pages
	f.heard(now)
	for _, c := range []struct {
		name        string
		sent        int     // for each page
		least, most float64 // share of a processor
	}{
		{"new numbers in each page", pageSize, 0.08, 0.12},
		{"a few bytes in each page", 40, 0.001, 0.01},
		{"new numbers again", pageSize, 0.08, 0.12},
		{"nothing changes", 0, 0.001, 0.01},
	} {
		var worked time.Duration
		for end := now.Add(phase); now.Before(end); {
			if checkpoint := f.since.Add(epoch); checkpoint.Before(f.next) {
				now = checkpoint
				f.heard(now)
				continue
			}
			n := min(left, aheadPages)
			if left -= n; n == 0 {
				left = pages
			}
			look := aheadWork{pages: n, sent: n * c.sent, took: time.Duration(n) * perPage}
			now, worked = f.next.Add(look.took), worked+look.took
			f.planLook(now, look)
		}
		if share := worked.Seconds() / phase.Seconds(); share < c.least || share > c.most {
			t.Errorf("%s: the looks take %.3f of a processor, want %v to %v", c.name, share, c.least, c.most)
		}
	}
}
