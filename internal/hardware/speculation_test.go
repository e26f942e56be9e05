package hardware

import (
	"strings"
	"testing"
)

func TestPickSpeculationFlags(t *testing.T) {
	for vendor, want := range map[string]string{"GenuineIntel": "pcid ssbd arch-capabilities mds-no", "AuthenticAMD": "pcid ssbd"} {
		properties := map[string]any{
			"vendor": vendor, "pcid": true, "ssbd": true, "md-clear": false, "arch-capabilities": true, "mds-no": true, "rdrand": true,
			"fb-clear": true, "taa-no": true,
		}
		if got := strings.Join(PickSpeculationFlags(properties), " "); got != want {
			t.Errorf("%s: %s, want %s", vendor, got, want)
		}
	}
}
