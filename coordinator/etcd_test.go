package coordinator

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/deploy/lab/etcd"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// startEtcd starts a real etcd with one member, and makes it the witness of the site's hosts. Call
// it before prepare.
func (p *testPair) startEtcd() *etcd.Cluster {
	need.Programs(p.T, "etcd")
	p.T.Helper()
	ports := [2]int{}
	for i := range ports {
		_, port, err := net.SplitHostPort(platformtest.FreeAddr(p.T))
		must.OK(p.T, err)
		ports[i], _ = strconv.Atoi(port)
	}
	ctx, cancel := context.WithTimeout(p.T.Context(), 2*time.Minute)
	defer cancel()
	c, err := etcd.Start(ctx, etcd.Config{
		Dir: filepath.Join(p.Dir, "etcd"), Authority: p.CA,
		Members: []etcd.Member{{Name: "m1", ClientPort: ports[0], PeerPort: ports[1]}},
	})
	must.OK(p.T, err)
	p.T.Cleanup(func() {
		for _, n := range p.hosts {
			n.stop(p.T)
		}
		if err := c.Close(); err != nil {
			p.T.Error(err)
		}
	})
	p.WitnessYAML = fmt.Sprintf("{etcd: {endpoints: [%q], timeout: 2s}}", c.Endpoints()[0])
	return c
}

// TestEtcd keeps the ownership record in a real etcd. While etcd is unreachable, a host starts and
// a protected VM keeps running. A host that loses the other host then blocks the VM's output until
// etcd is back.
func TestEtcd(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	c := p.startEtcd()
	must.OK(t, c.Kill(0))
	a := p.start("a")
	p.await("a", "idle without a record", func(s api.PairStatus) bool { return s.State == "idle" && s.VM == nil })
	deadline := time.Now().Add(patience)
	for !strings.Contains(a.log.String(), "nothing listens there: start etcd") {
		if time.Now().After(deadline) {
			t.Fatalf("no word about the arbiter:\n%s", a.log)
		}
		time.Sleep(5 * time.Millisecond)
	}
	must.OK(t, c.Restart(0))
	p.start("b")
	p.protected("a", "b")

	must.OK(t, c.Kill(0))
	p.protected("a", "b")
	p.QEMU("a").Die("signal: killed")
	p.awaitState("b", "claiming", "secondary")
	time.Sleep(100 * time.Millisecond) // it has had time for a mistake
	if role := p.hosts["b"].role(); role != "secondary" {
		t.Errorf("data path of b is %s without the record", role)
	}
	must.OK(t, c.Restart(0))
	p.protected("b", "a")
	if st := p.await("b", "status", func(api.PairStatus) bool { return true }); st.Generation < 4 {
		t.Errorf("generation %d after a takeover and a new protection", st.Generation)
	}
}
