package trial

import (
	"strings"
	"testing"

	"colod/coordinator/api"
)

// TestOnNetwork: what both hosts see of the VM tells what stands between it and its clients.
func TestOnNetwork(t *testing.T) {
	const no = -1
	boots := api.TrialSight{TCPMS: no, ARPMS: 1, Host: true} // its services have not started
	if got := onNetwork(&api.Trial{Nodes: []api.TrialNode{{Node: "a", Sight: &boots}, {Node: "b", Sight: &boots}}}, "a"); len(got) != 1 || got[0].Name != "host" {
		t.Errorf("a guest that boots: %+v", got)
	}
	for want, c := range map[string]struct{ near, far api.TrialSight }{
		"":            {api.TrialSight{TCPMS: 1, ARPMS: 1, Host: true}, api.TrialSight{TCPMS: 1, ARPMS: 1, Host: true}},
		"host":        {api.TrialSight{TCPMS: no, ARPMS: no, Host: true}, api.TrialSight{TCPMS: no, ARPMS: no, Host: true}},
		"network":     {api.TrialSight{TCPMS: 1, ARPMS: 1}, api.TrialSight{TCPMS: no, ARPMS: no, DirectMS: no}},
		"switch-port": {api.TrialSight{TCPMS: 1, ARPMS: 1, Host: true}, api.TrialSight{TCPMS: no, ARPMS: no, DirectMS: no, Host: true}},
		"sticky-port": {api.TrialSight{TCPMS: 1, ARPMS: 1, Host: true}, api.TrialSight{TCPMS: no, ARPMS: 1, DirectMS: no, Host: true}},
		"arp":         {api.TrialSight{TCPMS: 1, ARPMS: 1, Host: true}, api.TrialSight{TCPMS: 1, ARPMS: no, Host: true}},
		"ipv6":        {api.TrialSight{TCPMS: 1, ARPMS: 1, Host: true}, api.TrialSight{TCPMS: no, ARPMS: 1, Host: true}},
	} {
		for active, hosts := range map[string][]api.TrialNode{
			"b": {{Node: "a", Sight: &c.far}, {Node: "b", Sight: &c.near}},
			"a": {{Node: "a", Sight: &c.near}, {Node: "b", Sight: &c.far}},
		} {
			got := onNetwork(&api.Trial{MAC: "52:54:00:01:02:03", Nodes: hosts}, active)
			if want == "" {
				if len(got) > 0 {
					t.Errorf("active on %s, nothing in the way: %+v", active, got)
				}
				continue
			}
			if len(got) != 1 || got[0].Name != want || !got[0].Bad || got[0].Cure == "" || !strings.Contains(got[0].What, active) {
				t.Errorf("active on %s, want %s: %+v", active, want, got)
			}
		}
	}
}

// TestOnHosts: each obstacle that a host knows is named once, with its cure.
func TestOnHosts(t *testing.T) {
	yes, no := true, false
	fine := func() api.TrialNode {
		return api.TrialNode{Node: "a", KVM: &yes, RecordMS: 3, Paths: []api.PeerPath{{Up: true, Local: "198.51.100.1:7420", RTTP99US: 500, Sent: 1000}}}
	}
	other := fine()
	other.Node = "b"
	if got := onHosts([]api.TrialNode{fine(), other}); len(got) > 0 {
		t.Errorf("nothing is in the way: %+v", got)
	}
	for name, c := range map[string]struct {
		spoil func(*api.TrialNode)
		bad   bool
		says  string
	}{
		"record":      {func(n *api.TrialNode) { n.RecordProblem, n.RecordCure = "the directory is full", "free some space" }, true, "the directory is full"},
		"slow-record": {func(n *api.TrialNode) { n.RecordMS = 400 }, false, "400 ms"},
		"udp":         {func(n *api.TrialNode) { n.Paths[0].Up = false }, true, "198.51.100.1:7420"},
		"slow-link":   {func(n *api.TrialNode) { n.Paths[0].RTTP99US = 50e3 }, false, "50 ms"},
		"lossy-link":  {func(n *api.TrialNode) { n.Paths[0].Lost = 20 }, false, "20 of 1000"},
		"kvm":         {func(n *api.TrialNode) { n.KVM = &no }, false, "without KVM"},
		"node": {func(n *api.TrialNode) {
			*n = api.TrialNode{Node: "a", Pair: api.PairStatus{Problem: "no route to host"}}
		}, true, "no route to host"},
		"fault": {func(n *api.TrialNode) { n.Faults = []api.SupervisedPart{{Reason: "a rule drops it"}} }, true, "a rule drops it"},
	} {
		n := fine()
		c.spoil(&n)
		got := onHosts([]api.TrialNode{n, other})
		if len(got) != 1 || got[0].Name != name || got[0].Bad != c.bad || got[0].Cure == "" || !strings.Contains(got[0].What, c.says) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// TestCountFrom: heartbeats that were lost before the trial do not count, unless colod was
// restarted, which counts anew.
func TestCountFrom(t *testing.T) {
	host := func(sent, lost uint64) []api.TrialNode {
		return []api.TrialNode{{Paths: []api.PeerPath{{Sent: sent, Lost: lost}}}}
	}
	for _, c := range []struct{ before, now, want []api.TrialNode }{
		{host(5000, 900), host(6000, 901), host(1000, 1)},
		{host(5000, 900), host(300, 2), host(300, 2)},
		{nil, host(300, 2), host(300, 2)},
	} {
		countFrom(c.before, c.now)
		if got, want := c.now[0].Paths[0], c.want[0].Paths[0]; got != want {
			t.Errorf("after %+v: %+v, want %+v", c.before, got, want)
		}
	}
}

func TestOnHardware(t *testing.T) {
	for name, c := range map[string]struct {
		change func(b *api.TrialNode)
		want   string
	}{
		"alike":                        {func(*api.TrialNode) {}, ""},
		"a host without figures":       {func(b *api.TrialNode) { b.MTU, b.TimeoutMS = 0, 0 }, ""},
		"jumbo frames on one":          {func(b *api.TrialNode) { b.MTU = 9000 }, "mtu"},
		"two vendors":                  {func(b *api.TrialNode) { b.CPU = "Intel(R) Xeon(R)" }, "vendors"},
		"a bond":                       {func(b *api.TrialNode) { b.Bond = "bond0" }, "bond"},
		"a bond, and one long timeout": {func(b *api.TrialNode) { b.Bond, b.TimeoutMS = "bond0", 1500 }, "bond"},
		"a bond, and two paths":        {func(b *api.TrialNode) { b.Bond, b.Paths = "bond0", make([]api.PeerPath, 2) }, ""},
	} {
		a := api.TrialNode{CPU: "AMD EPYC", MTU: 1500, TimeoutMS: 250}
		b, got := a, ""
		c.change(&b)
		for _, o := range onHardware([]api.TrialNode{a, b}) {
			got += o.Name
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
