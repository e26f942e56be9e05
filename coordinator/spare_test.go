package coordinator

import (
	"testing"
	"time"

	"colod/internal/test/need"
)

// TestDescribedByTheHost: a spare runs the VM as the primary's host describes it.
func TestDescribedByTheHost(t *testing.T) {
	t.Parallel()
	need.Time(t)
	p := newTestPair(t)
	p.startEtcd()
	p.start("a")
	p.start("c")
	p.await("a", "protection by the spare", isProtectedBy("c"))
	if got := p.hosts["c"].daemon.roster.Driver("g").Config().VM.Grace.D(); got != 10*time.Second {
		t.Errorf("the VM has %s to shut down on the spare", got)
	}
}
