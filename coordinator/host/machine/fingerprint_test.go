package machine

import (
	"testing"

	"colod/coordinator/config"
)

// TestFingerprintOfUnsetMTU: a host whose MTU follows its bridge fits one that knows 1500 only.
func TestFingerprintOfUnsetMTU(t *testing.T) {
	of := func(mtu int) string { return Fingerprint(&config.Pair{Network: config.Network{MTU: mtu}}) }
	if of(0) != of(1500) || of(0) == of(9000) {
		t.Errorf("0: %s, 1500: %s, 9000: %s", of(0), of(1500), of(9000))
	}
}
