package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/notify"
	"colod/coordinator/witness/registry"
)

func TestDescribeVM(t *testing.T) {
	view := func(host, role, state string) registry.View {
		return registry.View{Node: host, Role: role, State: state, Protected: state == "protected"}
	}
	for name, c := range map[string]struct {
		st     api.PairStatus
		others []registry.View
		want   string // condition, primary, and whether this host sends the message
	}{
		"primary":                       {api.PairStatus{Role: "speaker", State: "protected", Speaker: "b"}, []registry.View{view("a", "secondary", "protected")}, "protected b true"},
		"being copied":                  {api.PairStatus{Role: "speaker", State: "syncing", Speaker: "b"}, nil, "unprotected b true"},
		"secondary":                     {api.PairStatus{Role: "secondary", State: "protected", Speaker: "a"}, []registry.View{view("a", "speaker", "protected")}, "protected a false"},
		"crashed guest":                 {api.PairStatus{Role: "speaker", State: "protected", Speaker: "b", Halted: "panic"}, nil, "not_served b true"},
		"damaged copy":                  {api.PairStatus{Role: "speaker", State: "protected", Speaker: "b", Disks: &api.DiskStatus{Damaged: "x"}}, nil, "damaged b true"},
		"no arbiter":                    {api.PairStatus{Role: "secondary", State: "claiming", Speaker: "a"}, nil, "not_served a true"},
		"the primary is lost":           {api.PairStatus{Role: "none", State: "standby", Speaker: "a"}, nil, "not_served a true"},
		"the same, and others wait too": {api.PairStatus{Role: "none", State: "standby", Speaker: "c"}, []registry.View{view("a", "none", "standby")}, "not_served c false"},
		"the primary cannot start it":   {api.PairStatus{Role: "none", State: "idle", Speaker: "b"}, []registry.View{view("a", "none", "standby")}, "not_served b true"},
		"died again and again":          {api.PairStatus{Role: "none", State: "stopped", Speaker: "b"}, nil, "not_served b true"},
		"shut down":                     {api.PairStatus{Role: "none", State: "stopped"}, []registry.View{view("a", "none", "stopped")}, "shut_down  false"},
		"not served here, but there":    {api.PairStatus{Role: "none", State: "idle"}, []registry.View{view("a", "speaker", "solo")}, "unprotected a false"},
	} {
		c.st.Node = "b"
		g := DescribeVM(time.Now(), &c.st, nil, c.others)
		if got := fmt.Sprint(g.Condition, " ", g.Primary, " ", g.Ours); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// TestHungOnlyCopy: a VM whose only QEMU does not answer serves nobody, whatever its state is.
func TestHungOnlyCopy(t *testing.T) {
	parts := []api.SupervisedPart{{Part: "pair/g/vm", State: "failed", Reason: "silent"}, {Part: "pair/h/vm", State: "suspect", Reason: "slow"}}
	for name, want := range map[string]notify.Condition{"g": notify.NotServed, "h": notify.Unprotected} {
		g := DescribeVM(time.Now(), &api.PairStatus{Pair: name, Node: "a", Speaker: "a", Role: "speaker", State: "solo"}, parts, nil)
		if g.Condition != want || strings.Contains(g.Reason, "silent") != (name == "g") {
			t.Errorf("%s: %+v", name, g)
		}
	}
}
