package report

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// TestListByService: one cause in two services has two bars, and a saving is shown only at the
// cause that its tolerance is for.
func TestListByService(t *testing.T) {
	var all []*Report
	add := func(n int, port uint16, text string) {
		for range n {
			all = append(all, makeTried(text, port))
		}
	}
	add(4, 143, "A7 OK Fetch completed (0.0«15|23» + 0.000 secs).\r\n")
	add(2, 143, "it says «yes|nay»\r\n")
	add(1, 25, "it says «yes|nay»\r\n")
	var got []string
	for _, c := range Summarize(slices.Values(all), time.Time{}, time.Time{}).ListByService() {
		got = append(got, fmt.Sprintf("%s: %d, saved %d", c.Service, c.Count, c.Saved))
	}
	slices.Sort(got)
	want := []string{"imap (tcp 143): 2, saved 0", "imap (tcp 143): 4, saved 4", "smtp (tcp 25): 1, saved 0"}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
