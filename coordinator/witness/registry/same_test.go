package registry

import (
	"testing"
	"time"
)

func TestSame(t *testing.T) {
	at := time.Unix(1e9, 0)
	host := Node{Name: "a", MemTotal: 800, MemFree: 400, Updated: at, Pairs: []string{"p"}}
	for name, c := range map[string]struct {
		change func(*Node)
		same   bool
	}{
		"later":                {func(n *Node) { n.Updated = at.AddDate(1, 0, 0) }, true},
		"little memory":        {func(n *Node) { n.MemFree, n.Updated = 450, at.Add(2*time.Hour) }, true},
		"much memory, soon":    {func(n *Node) { n.MemFree, n.Updated = 100, at.Add(time.Minute) }, true},
		"much memory, later":   {func(n *Node) { n.MemFree, n.Updated = 100, at.Add(2*time.Hour) }, false},
		"another run of colod": {func(n *Node) { n.Boot++ }, false},
		"another pair":         {func(n *Node) { n.Pairs = []string{"p", "q"} }, false},
	} {
		n := host
		if c.change(&n); n.Same(host) != c.same {
			t.Errorf("node, %s: %v", name, !c.same)
		}
	}
	view := View{Pair: "p", Node: "a", State: "protected", Protected: true, Reason: "x", Since: at, Updated: at}
	for name, c := range map[string]struct {
		change func(*View)
		same   bool
	}{
		"later":               {func(v *View) { v.Updated = at.AddDate(1, 0, 0) }, true},
		"a checkpoint":        {func(v *View) { v.State, v.Reason = "checkpointing", "y" }, true},
		"a reason that lasts": {func(v *View) { v.Reason, v.Updated = "y", at.Add(time.Hour) }, false},
		"no protection":       {func(v *View) { v.State, v.Protected = "solo", false }, false},
		"again":               {func(v *View) { v.Since = at.Add(time.Second) }, false},
		"generation":          {func(v *View) { v.Generation++ }, false},
	} {
		v := view
		if c.change(&v); v.Same(view) != c.same {
			t.Errorf("view, %s: %v", name, !c.same)
		}
	}
}
