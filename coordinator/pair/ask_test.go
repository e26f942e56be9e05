package pair

import "testing"

// TestRefusalSaysUnprotectedOnce: the state and the reason's prefix mean the same.
func TestRefusalSaysUnprotectedOnce(t *testing.T) {
	for reason, want := range map[string]string{
		NotProtected + "no host can run a secondary": "the VM is unprotected, because no host can run a secondary",
		"host b is lost": "the VM is unprotected: host b is lost",
	} {
		if got := Unprotected.Describe(reason); got != want {
			t.Errorf("%q: got %q, want %q", reason, got, want)
		}
	}
}
