package cli

import (
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
)

func TestPrintSupervision(t *testing.T) {
	var b strings.Builder
	printSupervision(&b, nil)
	if b.String() != "" {
		t.Errorf("%q", b.String())
	}
	since := time.Now().Add(-3*time.Hour - 2*time.Minute - 30*time.Second)
	printSupervision(&b, []api.SupervisedPart{
		{Part: "arbiter", State: "ok", Since: since},
		{Part: "node/b/path/1", State: "failed", Since: since, Reason: "nothing was heard for 3h\x1b[2J"},
		{Part: "pair/g/vm", State: "new", Since: since},
		{Part: "pair/g/proxy", State: "ok", Since: since},
	})
	want := "\nsupervision: 4 parts, 2 ok, 1 new, 1 failed\n  node/b/path/1 failed for 3h02m: nothing was heard for 3h"
	if got := b.String(); !strings.HasPrefix(got, want) || strings.Contains(got, "\x1b") {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestStatusBeginsWithTheArbiter: that no node can take over stands above the pairs, which are well until then.
func TestStatusBeginsWithTheArbiter(t *testing.T) {
	st := &api.NodeStatus{Node: "a", Pairs: []api.PairStatus{{Pair: "g", State: "protected"}}}
	for state, want := range map[string]bool{"ok": false, "suspect": false, "failed": true} {
		st.Supervision = []api.SupervisedPart{{Part: "arbiter", State: state, Reason: "etcd's database is full: empty it"}}
		var b strings.Builder
		printStatus(&b, st)
		head, _, _ := strings.Cut(b.String(), "PAIR")
		if got := strings.Contains(head, "WARNING: no node can take over now: etcd's database is full: empty it\n"); got != want {
			t.Errorf("%s: %q", state, head)
		}
	}
}
