package driver

import (
	"strings"
	"testing"

	"colod/coordinator/api"
)

// TestNoCopyWithoutKVM: a VM that QEMU emulates is not protected, as its copy would be damaged,
// unless the lab's library is there.
func TestNoCopyWithoutKVM(t *testing.T) {
	p := newTestPair(t)
	p.Hosts.Emulate()
	p.start("a").awaitState("solo", "speaker")
	p.start("b")
	p.sides["a"].await("the reason", func(st api.PairStatus) bool { return strings.Contains(st.Reason, "runs without KVM") })
	if p.QEMU("b") != nil {
		t.Error("a copy was begun")
	}

	q := newTestPair(t)
	q.Hosts.Emulate()
	q.VMYAML = `, env: {LD_PRELOAD: "/lib/x.so:/cache/tcg-shim-1234.so"}`
	q.start("a").awaitState("solo", "speaker")
	q.start("b").awaitState("protected", "secondary")
}
