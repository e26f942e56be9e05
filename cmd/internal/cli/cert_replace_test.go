package cli

import (
	"strings"
	"testing"

	"colod/cmd/internal/admin/renewal"
	"colod/coordinator/config"
)

// TestReplacementNamesWhatIsLeft: a replacement that waits ends later, when nobody reads its output.
func TestReplacementNamesWhatIsLeft(t *testing.T) {
	cfg := &config.Config{}
	cfg.API.Listen = ":7443"
	for _, r := range []renewal.Replacement{{Pending: true}, {Hosts: true, Etcd: true}} {
		text := strings.Join(describeReplacement(r, cfg), "\n")
		for _, want := range []string{"clients of the API", "/root/colod-ca", "/var/lib/colod-witness"} {
			if !strings.Contains(text, want) {
				t.Errorf("%+v: %q lacks %q", r, text, want)
			}
		}
	}
}
