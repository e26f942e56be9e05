package report

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/stored"
)

func TestStoredReports(t *testing.T) {
	f := stored.Copy(t, "a/reports/guest/00000000000000000001.reports")
	var reasons []string
	rest := f.Data
	skipped, err := Read(f.Dir, Filter{}, func(r *Report) error {
		reasons = append(reasons, r.Reason)
		rest = rest[bytes.Index(rest, []byte(`{"version":`)):]
		var body json.RawMessage
		must.OK(t, json.NewDecoder(bytes.NewReader(rest)).Decode(&body))
		rest = rest[len(body):]
		stored.CheckHas(t, r, body)
		return nil
	})
	want := append(slices.Repeat([]string{"silence-secondary"}, 4), "payload", "payload", "payload")
	if err != nil || skipped > 0 || len(rest) > 0 || !slices.Equal(reasons, want) {
		t.Errorf("reasons %q, %d skipped, %d bytes left: %v", reasons, skipped, len(rest), err)
	}
}
