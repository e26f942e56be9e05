package roster

import (
	"context"
	"errors"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/site"
	"colod/coordinator/witness"
	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
)

func TestHostStaysWhileAVMDependsOnIt(t *testing.T) {
	r, _ := openHost(t)
	alone := r.site.Description()
	commit(t, r, func(_ *site.Host, c *site.Change) error { return c.Give("b", &r.cfg.Pairs[0]) })
	type holders = map[string]map[string]uint64
	ended := witness.Record{Generation: 5, Primary: "b", Ended: true}
	unprotected := witness.Record{Generation: 5, Primary: "b"}
	for name, c := range map[string]struct {
		record  witness.Record
		holders holders
		want    string // "" if the VM does not depend on a
	}{
		"it runs elsewhere":         {witness.Record{Generation: 5, Primary: "b", Secondary: "c"}, holders{"b": {"g": 4}}, ""},
		"b lists no VMs":            {unprotected, holders{"b": nil}, "last disks"},
		"its primary is lost":       {unprotected, holders{"a": {}}, "last disks"},
		"b cannot start it":         {unprotected, holders{"a": {}, "b": {}}, "last disks"},
		"primary":                   {witness.Record{Generation: 5, Primary: "a", Secondary: "b"}, nil, "its primary"},
		"secondary":                 {witness.Record{Generation: 5, Primary: "b", Secondary: "a"}, nil, "its secondary"},
		"never run":                 {witness.Record{}, nil, "has never run"},
		"deleted":                   {witness.Record{Generation: 5, Primary: "a", Ended: true, Reason: "deleted by an operator"}, nil, ""},
		"ran last there":            {witness.Record{Generation: 5, Primary: "a", Ended: true}, holders{"b": {"g": 5}}, "ran last"},
		"both have its disks":       {ended, holders{"a": {"g": 5}, "b": {"g": 5}}, ""},
		"only a has them":           {ended, holders{"a": {"g": 5}, "b": {}}, "present disks"},
		"a is lost, b has none":     {ended, holders{"b": {}}, "present disks"},
		"b judges by an old record": {ended, holders{"a": {"g": 5}, "b": {"g": 3}}, "present disks"},
		"b is lost, a has old ones": {ended, holders{"a": {}}, "present disks"},
		"only b has them":           {ended, holders{"a": {}, "b": {"g": 5}}, ""},
	} {
		if _, why := judgeDependence(r.site.Description(), c.record, "g", "a", c.holders); (why == "") != (c.want == "") || !strings.Contains(why, c.want) {
			t.Errorf("%s: %q, want %q", name, why, c.want)
		}
	}
	for _, record := range []witness.Record{unprotected, ended} {
		if _, why := judgeDependence(r.site.Description(), record, "g", "c", holders{"a": {}, "c": {}}); why == "" {
			t.Errorf("a former spare goes, although the VM's last host is lost: %v", record)
		}
	}
	if _, why := judgeDependence(alone, witness.Record{Generation: 5, Primary: "c"}, "g", "a", holders{"c": {"g": 5}}); why == "" {
		t.Error("the only entry goes with its host")
	}
}

func TestObstacleKeepsAHost(t *testing.T) {
	r, _ := openHost(t)
	_, err := r.arb.Swap(t.Context(), witness.Record{}, witness.Record{VM: "g", Generation: 1, Primary: "b"})
	must.OK(t, err)
	answer, err := r.removeHost(t.Context(), &api.SiteChange{RemoveHost: "b"}, "root")
	if err != nil || r.IsRemoved("b") || len(answer.Hosts[0].Open) != 1 {
		t.Errorf("%+v, %v", answer, err)
	}
}

// noNotes is a registry that cannot note a lost host.
type noNotes struct{ registry.Registry }

func (noNotes) NoteLostHost(context.Context, string) error { return context.DeadlineExceeded }
func (noNotes) ForgetHost(context.Context, string) error   { return nil }

func TestLostHostIsNotedFirst(t *testing.T) {
	r, _ := openHost(t)
	r.registry = noNotes{}
	if _, err := r.removeHost(t.Context(), &api.SiteChange{RemoveHost: "b", Force: true}, "root"); !errors.Is(err, context.DeadlineExceeded) || r.IsRemoved("b") {
		t.Errorf("without the note: %v, removed: %t", err, r.IsRemoved("b"))
	}
}

// The host has made its drivers before it has learned of its removal.
func TestRemovedHostStartsNoVM(t *testing.T) {
	r, _ := openHost(t)
	commit(t, r, func(_ *site.Host, c *site.Change) error { c.RemoveHost("a"); return nil })
	if r.ExplainUnknownSettings(t.Context(), &r.cfg.Pairs[0], false) == "" {
		t.Error("the driver that it has made at its start may start the VM")
	}
	if vms := r.resolveAtStart().Pairs; len(vms) > 0 {
		t.Errorf("it serves %s after its next start", vms[0].Name)
	}
}
