package coordinator

import (
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestStartGoesToTheImages: only a has the VM's disk. The start is typed on b, with a new disk
// pending.
func TestStartGoesToTheImages(t *testing.T) {
	need.Programs(t, "qemu-img")
	t.Parallel()
	p := newRestarting(t, diskVM)
	_, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpStop, api.OpRequest{Grace: "0s"})
	must.OK(t, err)
	p.awaitState("b", "stopped", "none")
	_, err = p.hosts["b"].client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", AddDisk: "1M"})
	must.OK(t, err)
	_, err = p.do("b", pair.OpStart)
	must.OK(t, err)
	if a := p.hosts["a"].daemon.roster.Driver("g"); a.QEMU() == nil || len(a.Config().Disks) != 2 {
		t.Errorf("the VM does not run on a with both disks: %+v", a.Config().Disks)
	}
}
