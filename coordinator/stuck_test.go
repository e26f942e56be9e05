package coordinator

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// A VM whose driver's loop is blocked is shown as such, with what is known of it, and hides no
// other VM.
func TestStuckVMHidesNoOther(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	a := p.start("a")
	p.awaitState("a", "solo", "speaker")
	q := a.cfg.Pairs[0]
	q.Name, q.Network.Tap = "h", "vm1"
	stuck, goOn := a.stick("h")
	defer goOn()
	must.OK(t, a.daemon.roster.Add(&q))
	<-stuck
	get := func(path string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		resp, err := a.client.Open(ctx, http.MethodGet, path, nil)
		must.OK(t, err)
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		must.OK(t, err)
		return string(b)
	}
	type status struct{ Pair, State, Problem string }
	var st struct {
		Pairs       []status
		Supervision []api.SupervisedPart
	}
	vms := func() map[string]status {
		t.Helper()
		st.Pairs, st.Supervision = nil, nil
		must.OK(t, json.Unmarshal([]byte(get("/v1/status")), &st))
		all := map[string]status{}
		for _, p := range st.Pairs {
			all[p.Pair] = p
		}
		return all
	}
	if all := vms(); all["g"].State != "solo" || all["g"].Problem != "" || all["h"].State == "" || !strings.Contains(all["h"].Problem, "has not answered") {
		t.Errorf("the pairs are %+v", all)
	}
	if s := get("/v1/pairs/h"); !strings.Contains(s, "has not answered") {
		t.Errorf("the pair that stands still is shown as %s", s)
	}
	if s := get("/metrics"); !strings.Contains(s, `pair="g"`) || !strings.Contains(s, `pair="h"`) {
		t.Error("the metrics lack a pair")
	}
	if s := get("/v1/cluster"); !strings.Contains(s, `"name":"g"`) || !strings.Contains(s, `"name":"h"`) {
		t.Errorf("the cluster lacks a pair: %s", s)
	}
	maintained := func(vm string) *api.MaintenanceInfo {
		st, _ := a.daemon.VMStatus(vm)
		return st.Maintenance
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := a.client.Maintenance(ctx, true, ""); err == nil || ctx.Err() != nil || maintained("g") == nil {
		t.Errorf("maintenance of all pairs was answered with %v; pair g has %v", err, maintained("g"))
	}
	named := func(p api.SupervisedPart) bool { return p.Part == "pair/h/loop" && p.State == "failed" }
	for !slices.ContainsFunc(st.Supervision, named) {
		time.Sleep(10 * time.Millisecond)
		vms()
	}

	goOn()
	for vms()["h"].Problem != "" {
		time.Sleep(10 * time.Millisecond)
	}
	answer := a.plat.DataPath().Hang() // the data path of the VM that was opened last
	all := vms()
	answer()
	if all["g"].Problem != "" || !strings.Contains(all["h"].Problem, "data path has not answered") {
		t.Errorf("while a data path stands still, the pairs are %+v", all)
	}
	if maintained("h") != nil {
		t.Error("a request that was answered with an error was carried out later")
	}
}
