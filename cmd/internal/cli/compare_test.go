package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestCompareOtherRequests: responses to other requests cannot be compared, and then colod must not
// say that all is well.
func TestCompareOtherRequests(t *testing.T) {
	first := filepath.Join("testdata", "captures", "web1.pcap")
	data, err := os.ReadFile(first)
	must.OK(t, err)
	other := filepath.Join(t.TempDir(), "other.pcap")
	must.OK(t, os.WriteFile(other, bytes.ReplaceAll(data, []byte("Host: web"), []byte("Host: %dx")), 0o600))
	var out bytes.Buffer
	if code := execute(t.Context(), "", []string{"compare", first, first}, &out, &out); code != 0 || !strings.Contains(out.String(), "no response differs") {
		t.Errorf("a capture with itself: exit code %d, %s", code, out.String())
	}
	out.Reset()
	code := execute(t.Context(), "", []string{"compare", first, other}, &out, &out)
	if code != 1 || !strings.Contains(out.String(), `("Host: web" and "Host: %dx")`) || !strings.Contains(out.String(), "no response could be compared") {
		t.Errorf("other requests: exit code %d, %s", code, out.String())
	}
}
