package doctor

import (
	"fmt"
	"slices"
	"testing"

	"colod/coordinator/api"
)

// TestReboot: doctor names each VM that would end with this host, and a handover that would not
// take place.
func TestReboot(t *testing.T) {
	alone := api.PairStatus{Pair: "g", Reason: "host b does not answer", EndsWithHost: true}
	for _, c := range []struct {
		vms   []api.PairStatus
		units []string
		want  []string
	}{
		{nil, []string{"active", "active"}, []string{"ok"}},
		{[]api.PairStatus{{Pair: "f"}, alone}, []string{"active", "active"}, []string{"note g"}},
		{nil, []string{"active", "inactive"}, []string{"note"}},
		{[]api.PairStatus{alone}, []string{"active", "failed"}, []string{"note", "note g"}},
		{nil, []string{"inactive", "inactive"}, []string{"ok"}}, // colod was started by hand
		{nil, nil, []string{"ok"}},
	} {
		var got []string
		rebootOf(func(_ string, level Level, cure, format string, a ...any) {
			line := string(level)
			if len(a) == 2 {
				line += fmt.Sprint(" ", a[0])
			}
			if (level == OK) != (cure == "") {
				t.Errorf("%s has the cure %q", fmt.Sprintf(format, a...), cure)
			}
			got = append(got, line)
		}, &api.NodeStatus{Pairs: c.vms}, c.units)
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v, units %q: %q, want %q", c.vms, c.units, got, c.want)
		}
	}
}

// TestWitnessOfDaemon: what the daemon finds wrong with the witness, doctor says too.
func TestWitnessOfDaemon(t *testing.T) {
	var fs []Finding
	add := func(check string, level Level, cure, format string, a ...any) {
		fs = append(fs, Finding{Check: check, Level: level, What: fmt.Sprintf(format, a...), Cure: cure})
	}
	witnessOf(add, &api.NodeStatus{Supervision: []api.SupervisedPart{
		{Part: "arbiter", State: "ok"}, {Part: "arbiter/nodes", State: "failed", Reason: "b uses another one"}, {Part: "heartbeats", State: "failed", Reason: "x"},
	}})
	if len(fs) != 1 || fs[0].What != "b uses another one" || Healthy(fs) {
		t.Errorf("%+v", fs)
	}
}
