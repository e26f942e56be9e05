package pair

import "testing"

func TestOnlyAPersonOverrulesLostSettings(t *testing.T) {
	for a, starts := range map[Ask]bool{{Op: OpStart}: false, {Op: OpStart, Force: true, Wished: true}: false, {Op: OpStart, Force: true, step: true}: false,
		{Op: OpStart, Force: true}: true} {
		h := startHold{settings: "lost"}
		if why := h.admit(a); (why == "") != starts || (h.explain() == "") != starts {
			t.Errorf("%+v: refused with %q, and held by %q", a, why, h.explain())
		}
	}
}
