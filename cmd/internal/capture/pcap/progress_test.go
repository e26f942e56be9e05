package pcap

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/capture"
)

func silent(capture.Progress) {}

// TestTeller: what takes less than a second says nothing, and what takes longer is not told more
// often than people can read.
func TestTeller(t *testing.T) {
	var out bytes.Buffer
	now := time.Unix(0, 0)
	tell := teller(json.NewEncoder(&out), func() time.Time { return now })
	for i := range 3000 {
		now = time.Unix(0, 0).Add(time.Duration(i) * time.Millisecond)
		tell(capture.Progress{What: "reading", Share: float64(i) / 3000})
		if i == 999 && out.Len() > 0 {
			t.Errorf("in the first second: %s", out.String())
		}
	}
	if n := strings.Count(out.String(), "reading"); n != 10 {
		t.Errorf("%d messages in three seconds", n)
	}
}

// TestProgressOfFiles: it reaches the end of both files and of the comparison.
func TestProgressOfFiles(t *testing.T) {
	path := tape(t, "10.0.0.1", 7, dialog{"10.0.0.9:4000", 80, []string{"a", "1"}, endFIN}, dialog{"10.0.0.9:4001", 80, []string{"a", "1"}, endFIN})
	seen := map[string]float64{}
	note := func(p capture.Progress) { seen[p.What] = p.Share }
	if _, err := compareFiles(&capture.Comparison{Primary: path, Secondary: path}, note, discard); err != nil {
		t.Fatal(err)
	}
	if len(seen) != 2 || seen["reading "+path] != 1 || seen["comparing"] != 0.5 {
		t.Errorf("%v", seen)
	}
}
