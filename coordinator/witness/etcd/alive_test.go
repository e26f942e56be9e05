package etcd

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
)

// TestRegistryDoesNotGrow: a day of a host with a protected VM leaves a handful of revisions, and
// others see all the time that it is alive.
func TestRegistryDoesNotGrow(t *testing.T) {
	c := newCluster(t, 1)
	// A request that a busy member answers late is made again, and may then write twice: here each
	// is made once.
	a, b := c.open(t, func(cfg *Config) { cfg.Hedge, cfg.Attempt = longEnough, longEnough }), c.open(t)
	ctx := within(t, longEnough)
	start := time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)
	n := registry.Node{Name: "a", Address: "198.51.100.1:7420", MemTotal: 1 << 35, MemFree: 1 << 34}
	v := registry.View{Pair: "p", Node: "a", Role: "speaker", Protected: true, Since: start}
	round := func(at time.Time, i int) {
		t.Helper()
		n.Updated, v.Updated = at, at
		n.MemFree = 1<<34 + uint64(i%7)<<20
		v.State = []string{"protected", "checkpointing"}[i%2]
		v.Reason = []string{"the copies agree", "payload differs"}[i%2]
		must.OK(t, a.RegisterHost(ctx, n))
		must.OK(t, a.Publish(ctx, v))
	}
	seen := func(by *Witness) (host, view time.Time) {
		t.Helper()
		hosts, err := by.Hosts(ctx)
		if err != nil || len(hosts) != 1 {
			t.Fatalf("%+v, %v", hosts, err)
		}
		vms, err := by.VMs(ctx)
		if err != nil || len(vms) != 1 || len(vms[0].Views) != 1 {
			t.Fatalf("%+v, %v", vms, err)
		}
		return hosts[0].Updated, vms[0].Views[0].Updated
	}
	round(start, 0)
	before := revision(t, a)
	const rounds = 500
	for i := range rounds {
		round(start.Add(time.Duration(i)*10*time.Second), i)
	}
	if grown := revision(t, a) - before; grown > rounds/60 { // the reason, every ten minutes
		t.Errorf("%d rounds made %d revisions", rounds, grown)
	}
	now := time.Now()
	if host, view := seen(b); host.Before(now) || view.Before(now) {
		t.Errorf("alive, and last seen at %v and %v", host, view)
	}

	// The host dies: its lease runs out.
	if _, err := a.endpoints[0].client.Revoke(ctx, clientv3.LeaseID(a.own("a").lease)); err != nil {
		t.Fatal(err)
	}
	dead := time.Now()
	if host, view := seen(b); host.Before(now) || host.After(dead) || view.Before(now) || view.After(dead) {
		t.Errorf("dead since %v, and last seen at %v and %v", dead, host, view)
	}
	if host, _ := seen(c.open(t)); host.After(now) {
		t.Errorf("who never saw it alive says %v", host)
	}
	// It is back, and was forgotten meanwhile.
	must.OK(t, b.ForgetHost(ctx, "a"))
	round(start, 0)
	if host, view := seen(b); host.Before(dead) || view.Before(dead) {
		t.Errorf("back, and last seen at %v and %v", host, view)
	}
}

func TestLastSeen(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		name             string
		told, seen, want time.Duration // before now
	}{
		{"seen after its last word", time.Hour, time.Minute, time.Minute},
		{"written after it was seen", time.Minute, time.Hour, time.Minute},
		{"dead, and its clock is ahead", -3 * time.Hour, time.Hour, time.Hour},
	} {
		if got := lastSeen(now.Add(-c.told), now.Add(-c.seen)); !got.Equal(now.Add(-c.want)) {
			t.Errorf("%s: %s ago, want %s", c.name, now.Sub(got), c.want)
		}
	}
	if told := now.Add(-time.Hour); !lastSeen(told, time.Time{}).Equal(told) {
		t.Error("a node that was never seen has another time than it tells")
	}
}
