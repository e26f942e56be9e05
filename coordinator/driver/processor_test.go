package driver

import (
	"testing"

	"colod/qmp"
)

// TestCopyOfProcessor: the secondary gets the processor of the running primary, and not the one
// that this colod would choose or that the configuration now has.
func TestCopyOfProcessor(t *testing.T) {
	const old = "host,-rdrand"
	p := newTestPair(t)
	a := p.start("a")
	a.awaitState("solo", "speaker")
	p.QEMU("a").SetProcessor(qmp.Processor{Accel: "tcg", CPU: old, Counter: true})
	if st := a.restart().awaitState("solo", "speaker"); st.VM == nil || !st.VM.LateTimers {
		t.Errorf("the status does not say that timers may be late: %+v", st.VM)
	}
	p.start("b").awaitState("protected", "secondary")
	if got, _ := p.QEMU("b").Processor(t.Context()); got.CPU != old {
		t.Errorf("the copy has %q, want %q", got.CPU, old)
	}
}
