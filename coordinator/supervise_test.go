package coordinator

import (
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/peer/heartbeat"
)

// TestSupervision: the parts of a host and of its VM are checked, and reported as working. A loop
// that does not answer is found, and systemd's watchdog is then not fed.
func TestSupervision(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	n := p.start("a")
	a := n.daemon
	p.start("b")
	p.protected("a", "b")
	part := func(name string) (p api.SupervisedPart) {
		for _, p := range a.Status().Supervision {
			if p.Part == name {
				return p
			}
		}
		return p
	}
	until := func(what string, fn func() bool) {
		t.Helper()
		for limit := time.Now().Add(time.Minute); !fn(); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(limit) {
				t.Fatalf("never: %s; %+v", what, a.sup.Status())
			}
		}
	}
	loop := supervise.VMPart("g", supervise.PartLoop)
	names := []string{"arbiter", "node/b", loop, supervise.VMPart("g", supervise.PartProxy), supervise.VMPart("g", "output")}
	if a.peers.HasHeartbeats() { // the UDP ports of the test were free
		names = append(names, "heartbeats", "node/b/path/0")
	}
	for _, name := range names {
		until("part "+name+" is well", func() bool { return part(name).State == "ok" })
	}
	if dead := a.sup.Vital(0); len(dead) > 0 {
		t.Errorf("%v do not answer", dead)
	}
	_, goOn := n.stick("g")
	defer goOn()
	p.QEMU("b").Die("signal: killed")
	until("the loop is missed", func() bool { return len(a.sup.Vital(0)) == 1 })
	if dead := a.sup.Vital(0); len(dead) != 1 || dead[0] != loop {
		t.Errorf("%v do not answer", dead)
	}
	if dead := a.sup.Vital(time.Hour); len(dead) > 0 {
		t.Errorf("%v are given up at once", dead)
	}
	goOn()
	until("the loop is back", func() bool { return len(a.sup.Vital(0)) == 0 && part(loop).State == "ok" })
	p.hosts["b"].stop(t)
	until("the other node is missed", func() bool { return part("node/b").State == "failed" })
}

func TestPathTrouble(t *testing.T) {
	t.Parallel()
	paths := []heartbeat.PathStatus{
		{Up: true}, {Local: "192.0.2.1:1", Addr: "192.0.2.2:1", LastHeard: -1},
		{Local: "192.0.2.1:1", Addr: "192.0.2.2:1", LastHeard: 1500 * time.Millisecond}, {LastHeard: -1, Err: "network is unreachable"},
	}
	for i, want := range []string{"", "does a firewall block UDP?", "nothing arrived for 1.5s", "unreachable", ""} {
		err := pathTrouble(paths, i)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("path %d: %v, want %q", i, err, want)
		}
	}
}
