package etcd

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/witness"
	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
)

func TestRegistry(t *testing.T) {
	c := newCluster(t, 1)
	a, b := c.open(t), c.open(t)
	ctx := within(t, longEnough)
	now := time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)
	na := registry.Node{Name: "a", Address: "198.51.100.1:7420", Boot: 7, Updated: now, Domain: "rack1", QEMU: "10.0.2", Accel: []string{"kvm", "tcg"}, CPUs: 2, MemTotal: 1 << 35, Pairs: []string{"p"}}
	nb := registry.Node{Name: "b", Address: "198.51.100.2:7420", Boot: 8, Updated: now}
	for _, n := range []registry.Node{nb, na} {
		must.OK(t, a.RegisterHost(ctx, n))
	}
	began := time.Now()
	// seen puts the time of writing in the place of the time at which a host was seen to be alive,
	// which is now.
	seen := func(updated *time.Time) {
		if updated.After(began) {
			*updated = now
		}
	}
	hosts := func(want ...registry.Node) {
		t.Helper()
		got, err := b.Hosts(ctx)
		must.OK(t, err)
		for i := range got {
			seen(&got[i].Updated)
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("nodes (-want +got):\n%s", d)
		}
	}
	hosts(na, nb)
	na.MemFree, na.Running = 5, 1
	must.OK(t, a.RegisterHost(ctx, na))
	hosts(na, nb)

	rp := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	won(t, a, witness.Record{}, record("q", 1, "b", ""))
	va := registry.View{Pair: "p", Node: "a", State: "protected", Role: "speaker", Generation: 1, Protected: true, Since: now, Updated: now}
	vb := registry.View{Pair: "p", Node: "b", State: "protected", Role: "secondary", Generation: 1, Since: now, Updated: now}
	vo := registry.View{Pair: "only-seen", Node: "b", State: "idle", Since: now, Updated: now}
	for _, some := range [][]registry.View{{vb, vo}, {va}, {}} {
		must.OK(t, b.Publish(ctx, some...))
	}
	vms := func(want ...registry.Pair) {
		t.Helper()
		got, err := a.VMs(ctx)
		must.OK(t, err)
		for _, p := range got {
			for i := range p.Views {
				seen(&p.Views[i].Updated)
			}
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("pairs (-want +got):\n%s", d)
		}
	}
	q := registry.Pair{Name: "q", Record: record("q", 1, "b", "")}
	vms(registry.Pair{Name: "only-seen", Views: []registry.View{vo}}, registry.Pair{Name: "p", Record: rp, Views: []registry.View{va, vb}}, q)

	must.OK(t, a.Forget(ctx, "p", "a"))
	must.OK(t, a.ForgetHost(ctx, "b"))
	hosts(na)
	vms(registry.Pair{Name: "p", Record: rp}, q)

	// What others wrote there is shown as far as it can be.
	c.put(t, a, a.hostKey("z"), "?")
	c.put(t, a, a.viewKey("a", "p"), "?")
	c.put(t, a, a.recordKey("q"), "?")
	c.put(t, a, a.cfg.Prefix+"/pairs/x/else", "?")
	c.put(t, a, a.cfg.Prefix+"/views/strange", "?")
	hosts(na, registry.Node{Name: "z"})
	got, err := a.VMs(ctx)
	if err != nil || len(got) != 2 || len(got[0].Views) != 1 || got[0].Views[0].Reason == "" || got[1].Broken == "" {
		t.Errorf("pairs with foreign entries: %+v, %v", got, err)
	}
	for name, err := range map[string]error{
		"node": a.RegisterHost(ctx, registry.Node{Name: "a/b"}), "view": a.Publish(ctx, registry.View{Pair: "p", Node: ""}),
		"view's pair": a.Publish(ctx, registry.View{Pair: "../p", Node: "a"}), "forget": a.Forget(ctx, "p", "/"),
		"forget's pair": a.Forget(ctx, "", "a"), "forget host": a.ForgetHost(ctx, ""),
		"large": a.RegisterHost(ctx, registry.Node{Name: "a", CPU: strings.Repeat("x", maxEntry)}),
	} {
		if err == nil {
			t.Errorf("%s: was taken", name)
		}
	}
	// No registry is in the way of the records.
	holds(t, b, rp)
}

// TestPublishMany: the views of a host with many VMs are few requests.
func TestPublishMany(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	ctx := within(t, longEnough)
	views := make([]registry.View, 5*maxOps/2)
	for i := range views {
		views[i] = registry.View{Pair: fmt.Sprintf("p%03d", i), Node: "a", State: "protected"}
	}
	must.OK(t, a.Publish(ctx, views...))
	vms, err := a.VMs(ctx)
	if err != nil || len(vms) != len(views) {
		t.Fatalf("%d pairs, %v", len(vms), err)
	}
	revisions := map[int64]bool{}
	kvs, err := a.list(ctx, a.viewKey("a", ""))
	must.OK(t, err)
	for i, kv := range kvs[0] {
		revisions[kv.ModRevision] = true
		if p := vms[i]; len(p.Views) != 1 || p.Views[0] != views[i] {
			t.Errorf("%+v, want %+v", p.Views, views[i])
		}
	}
	if len(revisions) != 3 {
		t.Errorf("%d views are %d requests", len(views), len(revisions))
	}
	views[maxOps].Pair = "../x"
	if err := a.Publish(ctx, views...); err == nil {
		t.Error("a wrong name was taken")
	}
}

// TestForgetVM: a VM is forgotten with all views of it and a stored description, and its record
// stays.
func TestForgetVM(t *testing.T) {
	c := newCluster(t, 1)
	a, b := c.open(t), c.open(t)
	ctx := within(t, longEnough)
	now := time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)
	_, err := a.write(ctx, "store a description", a.specKey("p"), registry.Spec{VM: "p"})
	must.OK(t, err)
	won(t, a, witness.Record{}, record("p", 1, "a", ""))
	for _, host := range []string{"a", "b"} {
		must.OK(t, a.Publish(ctx, registry.View{Pair: "p", Node: host, State: "stopped", Since: now, Updated: now}))
	}
	must.OK(t, b.ForgetVM(ctx, "p"))
	stored, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) (*clientv3.GetResponse, error) {
		return e.kv.Get(ctx, a.specKey("p"))
	})
	if err != nil || stored.Count != 0 {
		t.Errorf("the description: %+v, %v", stored, err)
	}
	vms, err := a.VMs(ctx)
	if err != nil || len(vms) != 1 || len(vms[0].Views) != 0 || vms[0].Record.Generation != 1 {
		t.Errorf("pairs: %+v, %v", vms, err)
	}
	if err := a.ForgetVM(ctx, ""); err == nil || !strings.Contains(err.Error(), "is not the name of a pair") {
		t.Errorf("wrong name: %v", err)
	}
	if err := a.RegisterHost(ctx, registry.Node{Name: "a", Domain: strings.Repeat("x", maxEntry)}); err == nil || !strings.Contains(err.Error(), "at most") {
		t.Errorf("too large: %v", err)
	}
}
