package metrics

import (
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"colod/compare/report"
	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/health/tally"
	"colod/internal/test/must"
	"colod/internal/util/loghist"
	"colod/proxy"
)

var update = flag.Bool("update", false, "write docs/reference/metrics.md anew")

func hist(d ...time.Duration) *loghist.Hist {
	h := new(loghist.Hist)
	for _, d := range d {
		h.Add(d)
	}
	return h
}

var states = []string{"solo", "protected"}

// sample is a host with all that a snapshot can hold.
func sample() Snapshot {
	return Snapshot{
		Host: "a", Version: "1.0", Since: time.Unix(1000, 0), CertExpires: time.Unix(2000, 500e6), EtcdExpires: map[string]time.Time{"192.0.2.1:2379": time.Unix(3000, 0)}, EventsLost: 1,
		TokenExpires: map[string]time.Time{"prometheus": time.Unix(4000, 0)},
		Supervision: Supervision{Parts: map[string]uint64{"ok": 9, "failed": 1}, Failures: map[string]uint64{"vm": 2, "path": 0},
			Actions: map[string]uint64{"vm": 3}, HeartbeatRestarts: 1, Witness: &Witness{Problem: "it is full: empty it"}},
		Peers: []api.Peer{{Node: "b", Up: true, RTTUS: 250, Paths: []api.PeerPath{{Up: true, RTTP50US: 1000, Lost: 3}, {Path: 1}}}, {Node: "c"}},
		VMs: []VM{{
			Status: &api.PairStatus{
				Verdict: &verdict.Verdict{Code: verdict.Damaged, Level: verdict.Warning},
				Pair:    "g", State: "protected", Role: "speaker", Standby: "b", VM: &api.VMStatus{}, Generation: 4, Since: time.Unix(1500, 0),
				Disks: &api.DiskStatus{Damaged: "b", Verified: &api.DisksVerified{Time: time.Unix(1400, 0)}}, Clock: &api.GuestClock{LagMS: new(42.0)}, TimeLostMS: 17000,
				LastBackup:  &api.BackupOutcome{Time: time.Unix(1400, 0), Error: "no room"},
				Checkpoints: api.Checkpoints{Count: 2, Reasons: map[string]uint64{"payload": 1, "timer": 1}, Bytes: 4096},
				Divergences: api.Divergences{ByReason: map[string]uint64{"payload": 1}},
			},
			Traffic: proxy.Stats{
				Agreed: 10, Covered: 5, Alone: 2, ReleasedFrames: 17, ReleasedBytes: 1700, Delay: hist(time.Millisecond, 3*time.Second), Hold: hist(time.Millisecond),
				Held: 3, Budget: 5 * time.Millisecond, Mirrored: 9, InputLost: 1, OutputLost: 2, Refused: 7, Rewritten: 1, LinkIn: 100, LinkOut: 200,
			},
			Took: tally.Hists{
				Stop: *hist(10*time.Millisecond, 20*time.Millisecond), Transfer: *hist(5 * time.Millisecond),
				Phases: [tally.Phases]loghist.Hist{*hist(time.Millisecond), {}, *hist(2 * time.Millisecond)}, Delay: *hist(3 * time.Millisecond),
			},
			Reports: api.ReportStats{
				Reports:    report.Stats{ByCause: map[string]uint64{"http-date": 1}, LeftOut: map[string]uint64{"rate": 2}},
				Tolerances: []api.ToleranceUses{{Name: "date", Uses: 5, Bytes: 7, Followed: 1}, {Name: "build"}},
			},
			Crashes: map[string]uint64{"panic": 1},
			Cards: []Card{
				{"52:54:00:12:34:56", proxy.Stats{ReleasedFrames: 10, ReleasedBytes: 1000, Mirrored: 5, Divergences: 1}},
				{"52:54:00:12:34:57", proxy.Stats{ReleasedFrames: 7, ReleasedBytes: 700, Mirrored: 4}},
			},
		}},
	}
}

func registry(n Snapshot) *prometheus.Registry {
	return NewRegistry(func() Snapshot { return n }, states)
}

func scrape(t *testing.T, r *prometheus.Registry) string {
	t.Helper()
	w := httptest.NewRecorder()
	Handler(r).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if w.Code != http.StatusOK {
		t.Fatalf("answer %d: %s", w.Code, w.Body)
	}
	return w.Body.String()
}

func TestValues(t *testing.T) {
	text := scrape(t, registry(sample()))
	for _, want := range []string{
		`colod_build_info{node="a",version="1.0"} 1`,
		`colod_certificate_expiry_time_seconds 2000.5`,
		`colod_etcd_certificate_expiry_time_seconds{member="192.0.2.1:2379"} 3000`,
		`colod_peer_up{peer="c"} 0`,
		`colod_guest_clock_lag_seconds{pair="g"} 0.042`,
		`colod_pair_disks_damaged{pair="g"} 1`,
		`colod_pair_verdict{code="damaged",level="warning",pair="g"} 1`,
		`colod_pair_disks_verified_time_seconds{pair="g"} 1400`,
		`colod_peer_rtt_seconds{peer="b"} 0.00025`,
		`colod_path_up{path="1",peer="b"} 0`,
		`colod_path_rtt_seconds{path="0",peer="b"} 0.001`,
		`colod_divergence_reports_total{cause="http-date",pair="g"} 1`,
		`colod_tolerance_uses_total{pair="g",rule="date"} 5`,
		`colod_tolerance_bytes_total{pair="g",rule="date"} 7`,
		`colod_tolerance_divergences_total{pair="g",rule="date"} 1`,
		`colod_tolerance_uses_total{pair="g",rule="build"} 0`,
		`colod_supervised_parts{state="failed"} 1`,
		`colod_supervision_failures_total{part="vm"} 2`,
		`colod_supervision_failures_total{part="path"} 0`,
		`colod_supervision_actions_total{part="vm"} 3`,
		`colod_supervision_actions_held_total 0`,
		`colod_heartbeat_restarts_total 1`,
		`colod_arbiter_ready{problem="it is full: empty it"} 0`,
		`colod_pair_state{pair="g",state="protected"} 1`,
		`colod_pair_state{pair="g",state="solo"} 0`,
		`colod_pair_protected{pair="g"} 1`,
		`colod_released_frames_total{pair="g",why="covered"} 5`,
		`colod_release_delay_seconds_bucket{pair="g",le="0.001024"} 1`,
		`colod_release_delay_seconds_bucket{pair="g",le="+Inf"} 2`,
		`colod_release_delay_seconds_sum{pair="g"} 3.001`,
		`colod_checkpoint_stop_seconds_count{pair="g"} 2`,
		`colod_checkpoint_phase_seconds_sum{pair="g",phase="transfer"} 0.002`,
		`colod_checkpoint_phase_seconds_count{pair="g",phase="load"} 0`,
		`colod_checkpoint_delay_seconds_sum{pair="g"} 0.003`,
		`colod_lost_frames_total{direction="out",pair="g"} 2`,
		`colod_refused_frames_total{pair="g"} 7`,
		`colod_divergences_total{pair="g",reason="payload"} 1`,
		`go_goroutines `, `process_open_fds `,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("missing: %s", want)
		}
	}
	if strings.Contains(text, `colod_peer_rtt_seconds{peer="c"}`) {
		t.Error("a round trip that nobody measured is told")
	}
	if t.Failed() {
		t.Log(text)
	}
}

// TestEachFamilyIsServed: what is documented exists, with the labels that are documented.
func TestEachFamilyIsServed(t *testing.T) {
	got, err := registry(sample()).Gather()
	must.OK(t, err)
	served := map[string]string{}
	for _, f := range got {
		served[f.GetName()] = f.GetType().String()
		if len(f.GetMetric()) == 0 {
			t.Errorf("%s has no value", f.GetName())
		}
	}
	for _, f := range Families() {
		if served[f.Name] != strings.ToUpper(string(f.Type)) {
			t.Errorf("%s is served as %q, documented as a %s", f.Name, served[f.Name], f.Type)
		}
		delete(served, f.Name)
	}
	for name := range served {
		if strings.HasPrefix(name, "colod_") {
			t.Errorf("%s is served and not documented", name)
		}
	}
}

func TestLint(t *testing.T) {
	problems, err := testutil.GatherAndLint(registry(sample()))
	must.OK(t, err)
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
}

// TestEmpty: a VM without a data path has all its metrics nevertheless, and
// a host without VMs its own.
func TestEmpty(t *testing.T) {
	text := scrape(t, registry(Snapshot{VMs: []VM{{Status: &api.PairStatus{Pair: "g"}}}}))
	if !strings.Contains(text, `colod_hold_seconds_count{pair="g"} 0`) {
		t.Errorf("no empty histogram in\n%s", text)
	}
	scrape(t, registry(Snapshot{}))
}

// TestHostileNames: whatever a name or a reason holds, the text stays one
// that can be read, with a bounded number of series.
func TestHostileNames(t *testing.T) {
	evil := "\"}\n# HELP x \x00\xff\x1b[31m" + strings.Repeat("é", 500)
	st := &api.PairStatus{Pair: evil, Checkpoints: api.Checkpoints{Reasons: map[string]uint64{}}, Divergences: api.Divergences{ByReason: map[string]uint64{}}}
	n := Snapshot{Host: evil, Version: evil, VMs: []VM{{Status: st}}}
	for i := range 1000 {
		st.Divergences.ByReason[strings.Repeat("x", i%100)+evil+string(rune('a'+i))] = 1
		st.Checkpoints.Reasons[strings.Repeat("y", i)] = 1
	}
	r := registry(n)
	text := scrape(t, r)
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "# HELP x") {
			t.Fatalf("a name made a line of its own: %q", line)
		}
	}
	got, err := r.Gather()
	must.OK(t, err)
	var sum float64
	for _, f := range got {
		if len(f.GetMetric()) > maxReasons+1 {
			t.Errorf("%s has %d series", f.GetName(), len(f.GetMetric()))
		}
		if f.GetName() == "colod_checkpoint_reasons_total" {
			for _, m := range f.GetMetric() {
				sum += m.GetCounter().GetValue()
			}
		}
	}
	if sum != 1000 {
		t.Errorf("%g of 1000 reasons are counted", sum)
	}
}

func TestDocumentation(t *testing.T) {
	const path = "../../../docs/reference/metrics.md"
	if *update {
		must.OK(t, os.WriteFile(path, []byte(Markdown()), 0o644))
	}
	got, err := os.ReadFile(path)
	must.OK(t, err)
	if string(got) != Markdown() {
		t.Error("docs/reference/metrics.md does not tell what the code does; go test ./coordinator/health/metrics -update writes it anew")
	}
}
