package report

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// TestSummaryOfNothing names no time at which nothing happened.
func TestSummaryOfNothing(t *testing.T) {
	var b strings.Builder
	if err := WriteSummary(&b, Summarize(slices.Values[[]*Report](nil), time.Time{}, time.Time{})); err != nil || b.String() != "no divergence has a report in this time\n" {
		t.Errorf("%q, %v", b.String(), err)
	}
	b.Reset()
	if err := WriteHTML(&b, nil, Summarize(slices.Values[[]*Report](nil), time.Time{}, time.Time{})); err != nil || !strings.Contains(b.String(), "No divergence has a report") ||
		strings.Contains(b.String(), "0001-01-01") {
		t.Errorf("%q, %v", b.String(), err)
	}
}

// TestSummaryNamesOrder: the share of the divergences that several processors bring is said in words.
func TestSummaryNamesOrder(t *testing.T) {
	of := func(p, s string) *Report {
		return &Report{Time: time.Unix(1, 0), Cause: Classify(&Evidence{Reason: "payload", Exact: true, Flow: Flow{Kind: "tcp", GuestPort: 6379},
			Primary: []byte(p), Secondary: []byte(s), At: 2})}
	}
	all := []*Report{of(":41\r\n", ":42\r\n"), of(":12\r\n", ":17\r\n"), of(":1000\r\n", ":1900\r\n"), of(":xyz\r\n", ":xya\r\n")}
	var b strings.Builder
	if err := WriteSummary(&b, Summarize(slices.Values(all), time.Time{}, time.Time{})); err != nil || !strings.Contains(b.String(), "\n50 % of the divergences are neighbouring numbers: ") {
		t.Errorf("%v\n%s", err, b.String())
	}
}
