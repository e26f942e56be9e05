package cli

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/cli/clitest"
	"colod/compare/report"
	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestShowOnBothHosts: real daemons give the primary's values and the same verdict on either host.
func TestShowOnBothHosts(t *testing.T) {
	s := newConsoleSite(t)
	var shown [2]shownVM
	for i, host := range []string{"a", "b"} {
		for deadline := time.Now().Add(time.Minute); shown[i].Status.Verdict == nil || !shown[i].Status.Protected() || shown[i].Note != "" || shown[i].NoSettings != ""; time.Sleep(20 * time.Millisecond) {
			code, out, errOut := runLine(t, s.socket[host], "show g --json")
			if code != exitOK || time.Now().After(deadline) {
				t.Fatalf("on %s, exit status %d: %s%s", host, code, out, errOut)
			}
			shown[i] = shownVM{} // the hosts learn what the other one answers a moment after they connect
			must.OK(t, json.Unmarshal([]byte(out), &shown[i]))
		}
		if code, _, errOut := runLine(t, s.socket[host], "show h"); code != exitFailed || !strings.Contains(errOut, `there is no VM "h"; the hosts have "g"`) {
			t.Errorf("on %s, exit status %d: %s", host, code, errOut)
		}
	}
	a, b := &shown[0], &shown[1]
	if a.Status.Node != a.Primary || b.Status.Node != a.Primary || a.Status.Verdict.Code != b.Status.Verdict.Code || !maps.Equal(a.Settings, b.Settings) || a.Settings["vm.memory"] == "" {
		t.Errorf("on a: %+v\non b: %+v", a, b)
	}
}

func TestShowHasTheDetails(t *testing.T) {
	st := clitest.NewStatus("g")
	p := &st.Pairs[0]
	p.Mode, p.Pending = "epoch", []string{"vm.smp=2"}
	p.Size = &api.GuestSize{Memory: 8 << 30, SMP: 1, ConfigMemory: 4 << 30, ConfigSMP: 1, NextMemory: 8 << 30, NextSMP: 1}
	p.Cards = []api.CardStatus{{}, {MAC: "52:54:00:12:34:57", Tap: "vm1", Bridge: "br1", Released: api.Released{Frames: 7, Bytes: 3 << 20}, Divergences: 2}}
	p.LastBackup = &api.BackupOutcome{Time: time.Now(), Path: "/backups/g", Node: "b"}
	vm := shownVM{OverviewGuest: clitest.NewSite(st).Guests[0], Settings: map[string]string{"vm.smp": "1"}, Snapshots: []api.Snapshot{{Name: "before", Memory: true}}}
	vm.LastDivergence = &report.Report{Number: 17, Node: "a", Cause: report.Cause{Title: "a date"}}
	vm.Cost = &api.Cost{Seconds: 60, Paused: 0.015, Checkpoints: 2, Wire: 1 << 20}
	vm.Machine = &api.GuestMachine{Memory: 8 << 30, SMP: 1, Disks: []api.MachineDisk{{Path: "/g.qcow2", Size: 1 << 30, Kind: "replicated"}}, Cards: []api.MachineCard{{IPs: []string{"192.0.2.7"}}}}
	var b strings.Builder
	printVM(&b, &vm)
	for _, want := range []string{
		"g: protected, settings pending\n", " 8G\n", "replicated, /g.qcow2", "192.0.2.7", " 8G of memory", " epoch\n", "paused for 1.5 %", "42 (40 payload, 2 timer)",
		"(vm1 on br1): released 3072 KiB in 7 frames, 2 divergences", "a date (report 17 on host a)", "before, ", "/backups/g on host b", "next start)\n  vm.smp=2\n", "Settings\n  vm.smp=1\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("want %q in\n%s", want, &b)
		}
	}
}
