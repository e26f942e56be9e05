package coordinator

import (
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
)

// awaitID returns the ID of the VM when both hosts show the same one, and it is not old.
func (p *testPair) awaitID(old string) (id string) {
	p.T.Helper()
	must.Come(p.T, "one ID on both hosts", func() bool {
		a, _ := p.hosts["a"].daemon.VMStatus("g")
		b, _ := p.hosts["b"].daemon.VMStatus("g")
		id = a.Identity.String()
		return id != "" && id != old && id == b.Identity.String()
	})
	return id
}

// TestVMIdentity: a VM keeps its ID when it is stopped and started. One that is made under the name
// of a deleted one gets another, and a restored one that of its backup.
func TestVMIdentity(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	a := p.hosts["a"].client
	startAfter := func(op pair.Op) {
		_, err := a.Do(t.Context(), "g", op, api.OpRequest{})
		must.OK(t, err)
		p.awaitState("a", "stopped", "none")
		_, err = a.Do(t.Context(), "g", pair.OpStart, api.OpRequest{On: true})
		must.OK(t, err)
		p.awaitState("a", "protected", "speaker")
	}
	first := p.awaitID("")
	if startAfter(pair.OpStop); p.awaitID("") != first {
		t.Error("a restart has changed the ID")
	}
	startAfter(pair.OpDelete)
	second := p.awaitID(first)
	_, err := a.ChangeSite(t.Context(), api.SiteChange{Pair: "g", RestoredID: first})
	if must.OK(t, err); p.awaitID(second) != first {
		t.Error("the restored VM does not have the ID of its backup")
	}
}
