package doctor

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
)

// makeReadySite returns two hosts with two VMs that lack nothing.
func makeReadySite(now time.Time) *api.Overview {
	site := &api.Overview{WitnessVerdict: &verdict.Verdict{Code: verdict.Up}}
	for _, name := range []string{"a", "b"} {
		addHost(site, name, 0, now)
	}
	for _, name := range []string{"web1", "web2"} {
		backup := &api.BackupOutcome{Time: now.Add(-20 * time.Hour), Node: "a", Path: "/nas/" + name + "/1.qcow2"}
		site.Guests = append(site.Guests, api.OverviewGuest{
			Primary: "a", Machine: &api.GuestMachine{Memory: 1 << 30, Disks: []api.MachineDisk{{Kind: "replicated"}}},
			Status: api.PairStatus{
				Pair: name, Node: "a", Standby: "b", Verdict: &verdict.Verdict{Code: verdict.Protected}, LastBackup: backup, NewestBackup: backup,
				Disks: &api.DiskStatus{Verified: &api.DisksVerified{Time: now.AddDate(0, 0, -6), Equal: true}},
			},
		})
	}
	return site
}

func addHost(site *api.Overview, name string, free uint64, now time.Time) {
	site.Hosts = append(site.Hosts, api.OverviewHost{
		Name: name, Up: true, MemFree: free, CertificateEnd: now.AddDate(1, 0, 0), Verdict: &verdict.Verdict{Code: verdict.Up},
		Supervision: []api.SupervisedPart{{Part: "notify/mail", State: "ok"}},
	})
}

func TestGapsOfSite(t *testing.T) {
	type (
		S = api.Overview
		G = api.OverviewGuest
	)
	now := time.Now()
	ending := []verdict.Issue{{Code: "ColodEtcdCertificateEnds", Why: "it expires", Advice: "Run colod cert renew."}}
	for _, tt := range []struct {
		change func(*S, *G)
		gaps   []string // a part of each gap, in order
	}{
		{func(*S, *G) {}, nil},
		{func(_ *S, g *G) { g.Status.LastBackup, g.Status.NewestBackup = nil, nil }, []string{"web1: it has no backup -> run colod set backup.to="}},
		{func(_ *S, g *G) { g.Status.LastBackup = nil }, []string{"no nightly one"}},
		{func(_ *S, g *G) { g.Status.LastBackup = &api.BackupOutcome{Error: "no room"} }, []string{"has failed: no room"}},
		{func(_ *S, g *G) { g.Status.NewestBackup.Time = now.AddDate(0, 0, -3) }, []string{"last backup is old"}},
		{func(_ *S, g *G) { g.OnOneHost = []api.KeptImage{{Kind: api.KeptBackups, Host: "a", Path: "/nas/web1"}} }, []string{"on the storage of host a"}},
		{func(_ *S, g *G) { g.OnOneHost = []api.KeptImage{{Kind: api.KeptBackups, Host: "a", Path: "/old/web1"}} }, nil},
		{func(_ *S, g *G) { g.Status.Disks = nil }, []string{"not been compared yet -> run colod disk verify web1"}},
		{func(_ *S, g *G) { g.Status.Disks.Verified.Equal = false }, []string{"not found equal"}},
		{func(_ *S, g *G) { g.Status.Disks.Verified.Time = now.AddDate(0, 0, -15) }, []string{"comparison is old"}},
		{func(s *S, _ *G) { s.Guests[1].Status.Disks.Verified.Time = now.AddDate(0, 0, -15) }, nil}, // web2 is compared monthly
		{func(_ *S, g *G) { g.Status.Disks.OneCopy = "only host a has its disks" }, []string{"only host a"}},
		{func(_ *S, g *G) { g.Machine.Disks, g.Status.Disks, g.Status.NewestBackup = nil, nil, nil }, nil},
		{func(_ *S, g *G) { g.Machine = nil }, []string{"none of its hosts reports"}},
		{func(_ *S, g *G) { g.Status.Verdict.Code, g.Status.NewestBackup = verdict.Deleted, nil }, nil},
		{func(_ *S, g *G) { g.Status.Verdict.Code = verdict.Stopped }, nil},
		{func(_ *S, g *G) { g.Status.Verdict.Code = verdict.Unprotected }, []string{"host a is lost, VM web1 is not safe"}},
		{func(_ *S, g *G) { g.Status.Verdict.Issues = []verdict.Issue{{Code: verdict.AtRisk}} }, []string{"web1 is not safe"}},
		{func(s *S, _ *G) { s.WitnessVerdict.Issues, s.Hosts[0].Verdict.Issues = ending, ending }, []string{"it expires -> Run colod cert renew"}},
		{func(s *S, _ *G) { s.WitnessVerdict = &verdict.Verdict{Code: verdict.Unknown, Why: "Not checked."} }, []string{"Not checked."}},
		{func(s *S, _ *G) { s.Hosts[1].Supervision = nil }, []string{"from host b when something fails -> run colod set mail.to="}},
		{func(s *S, _ *G) { s.Hosts[0].Supervision[0].Part = "notify/command" }, []string{"host a has notify.command, but it is missing on host b"}},
		{func(s *S, _ *G) {
			s.Hosts[0].Supervision[0].Part, s.Hosts[1].Supervision[0].Part = "notify/command", "notify/command"
		}, nil},
		{func(s *S, _ *G) { s.Hosts[1].Supervision[0].State = "failed" }, []string{"host b cannot send by mail"}},
		{func(s *S, _ *G) { s.Hosts[1].Problem, s.Hosts[1].CertificateEnd = "silent", time.Time{} }, []string{"when its certificate", "whether it can send"}},
		{func(s *S, _ *G) { addHost(s, "c", 5<<30, now) }, nil},
		{func(s *S, _ *G) { addHost(s, "c", 3<<30, now) }, []string{"a is lost, no host has room for a new secondary of web2", "b is lost, no host"}},
		{func(s *S, g *G) {
			addHost(s, "c", 5<<30, now)
			g.Status.Verdict.Issues = []verdict.Issue{{Code: "cannot_carry", Host: "c"}}
		}, []string{"secondary of web1", "secondary of web1"}},
	} {
		site := makeReadySite(now)
		tt.change(site, &site.Guests[0])
		found := judgeSite(now, site, map[string]time.Duration{"web2": 30 * 24 * time.Hour})
		var gaps []string
		for _, f := range found {
			if f.Level != OK {
				gaps = append(gaps, fmt.Sprint(f.What, " -> ", f.Cure))
			}
		}
		isRight := Healthy(found) && CountGaps(found) == len(tt.gaps)
		for i := 0; isRight && i < len(gaps); i++ {
			isRight = strings.Contains(gaps[i], tt.gaps[i]) && strings.Contains(gaps[i], "colod ")
		}
		if !isRight {
			t.Errorf("the gaps are %q, want %q", gaps, tt.gaps)
		}
	}
}

func TestSilentDaemonIsAGap(t *testing.T) {
	if found := CheckSite(t.Context(), filepath.Join(t.TempDir(), "api.sock")); CountGaps(found) != 1 || !Healthy(found) {
		t.Errorf("%+v", found)
	}
}
