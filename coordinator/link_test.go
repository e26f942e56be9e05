package coordinator

import (
	"testing"

	"colod/internal/test/must"
)

func TestCopyRateReachesBothHosts(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	hosts := []*testHost{p.start("a"), p.start("b")}
	p.awaitProtection("g", 0)
	p.mustSet("b", "", "copy_rate", "50M")
	for _, n := range hosts {
		must.Come(t, "the limit on "+n.name, func() bool { return n.daemon.peers.CopyRate() == 50<<20 })
	}
}
