package coordinator

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
)

// TestOneVMsMistake: a VM whose network cannot be made harms no other VM. Its status says why,
// and it is served once the network is repaired.
func TestOneVMsMistake(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.EntryYAML = fmt.Sprintf(`
  - name: h
    nodes: [{name: a, address: %q}, {name: b, address: %q}]
    network: {bridge: br1, tap: vm1, mac: "52:54:00:12:34:57"}
    vm: {memory: 64M, grace: 10s}
`, p.Addr["a"], p.Addr["b"])
	a := p.prepare("a")
	a.plat.FailPaths("br1", errors.New("br1 is not VLAN-aware"))
	p.launch(a)
	p.start("b")
	await := func(what string, cond func(g, h api.PairStatus) bool) {
		t.Helper()
		var last any
		for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
			st, err := a.client.Status(t.Context())
			if last = err; err != nil {
				continue
			}
			if last = st.Pairs; len(st.Pairs) == 2 && cond(st.Pairs[0], st.Pairs[1]) {
				return
			}
		}
		t.Fatalf("%s did not come: %+v\nlogs:\n%s\n%s", what, last, a.log, p.hosts["b"].log)
	}
	await("protection of the other pair", func(g, h api.PairStatus) bool {
		return g.Pair == "g" && g.Protected() && h.Pair == "h" && strings.Contains(h.Reason, "br1 is not VLAN-aware")
	})
	if _, err := a.client.Do(t.Context(), "h", pair.OpProtect, api.OpRequest{}); err == nil || !strings.Contains(err.Error(), "br1 is not VLAN-aware") {
		t.Errorf("a request for it: %v", err)
	}
	a.plat.FailPaths("br1", nil)
	await("protection after the repair", func(_, h api.PairStatus) bool { return h.Pair == "h" && h.Protected() })
}
