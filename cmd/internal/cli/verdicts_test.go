package cli

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/health"
	"colod/coordinator/health/alerts"
	"colod/coordinator/health/metrics"
	"colod/coordinator/health/notify"
	"colod/coordinator/health/timeline"
	"colod/coordinator/pair"
	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
)

const (
	verdictsTable   = "testdata/verdicts.txt"
	verdictsFixture = "../../../coordinator/health/testdata/overviews.json" // the browser test of the web page renders it
)

var updateVerdicts = flag.Bool("verdicts", false, "write testdata/verdicts.txt, and the fixture of the web page")

// simSite is two hosts after a situation has lasted for some time.
type simSite struct {
	hosts  []*simHost
	now    time.Time
	trends map[string][]alerts.Finding // by host
	alerts map[string][]string         // the hosts that send each alert as a message
	events map[string][]string         // the hosts that send each kind of event
}

func (h *simHost) view() registry.View {
	return registry.View{Pair: h.Pair, Node: h.Node, State: h.State, Role: h.Role, Generation: h.Generation, Protected: h.Protected(), Reason: h.Reason, Since: h.Since}
}

// simulate runs the parts of the daemon that need time: the alerts and the messages.
func simulate(apply func(a, b *simHost), lasts time.Duration) *simSite {
	a, b := newSimHost("a", "b", "speaker"), newSimHost("b", "a", "secondary")
	s := &simSite{hosts: []*simHost{a, b}, trends: map[string][]alerts.Finding{}, alerts: map[string][]string{}, events: map[string][]string{}}
	var past, present [2]alerts.Evaluator
	cores := []*notify.Core{notify.NewCore(5*time.Minute, nil), notify.NewCore(5*time.Minute, nil)}
	for age := time.Duration(0); age <= lasts; age += 10 * time.Second {
		if s.now = situationStart.Add(age); age > 0 {
			apply(a, b)
		}
		clear(s.alerts)
		for i, h := range s.hosts {
			if h.isOff {
				continue
			}
			var views []registry.View
			if other := s.hosts[1-i]; !other.isOff {
				h.Peers[0].State, views = other.State, []registry.View{other.view()}
			}
			s.trends[h.Node] = past[i].FindTrends(s.now, &h.sample)
			for _, f := range present[i].Evaluate(s.now, &h.sample) {
				if !f.Quiet && age >= f.For {
					s.alerts[f.Name] = append(s.alerts[f.Name], h.Node)
				}
			}
			if h.Problem != "" { // its state is not known, so only the alert of the failed part is sent
				continue
			}
			g := health.DescribeVM(s.now, h.PairStatus, h.sample.Parts, views)
			// The entry that the host's narrator would have written.
			entry := timeline.Entry{Order: 1, Time: situationStart, Host: h.Node, Level: timeline.Warning}
			if len(h.Crashes) > 0 {
				entry.Kind = timeline.Rebooted
			} else if h == b && g.Primary == b.Node {
				entry.Kind = timeline.Moved
			}
			g.Events = []timeline.Entry{entry}
			for _, e := range cores[i].Step(s.now, []notify.VM{g}) {
				s.events[e.Event] = append(s.events[e.Event], h.Node)
			}
		}
	}
	return s
}

// makeOverview returns the answer of a host to GET /v1/overview. Further hosts have no part in the
// VM.
func (s *simSite) makeOverview(asked string, further ...string) api.Overview {
	var shares []api.Overview
	cluster := api.Cluster{Pairs: []registry.Pair{{Name: "web1"}}}
	for _, h := range s.hosts {
		p := &cluster.Pairs[0]
		if p.Views = append(p.Views, h.view()); h.Generation > p.Record.Generation {
			p.Record.Generation, p.Record.Primary, p.Record.Secondary, p.Record.Ended = h.Generation, cmp.Or(h.Speaker, "a"), h.Standby, h.Speaker == ""
		}
		st := h.status
		st.Pairs, st.Supervision = []api.PairStatus{*h.PairStatus}, h.sample.Parts
		share := health.MakeShare(s.now, &st, &h.sample, s.trends[h.Node])
		if h.isDrained {
			health.MarkDrained(&share.Hosts[0])
		}
		if share.Guests[0].Primary = cmp.Or(h.Speaker, "a"); h.isOff {
			share = api.Overview{Hosts: []api.OverviewHost{{Name: h.Node, Problem: "host " + h.Node + " cannot be reached from host " + asked}}}
		}
		shares = append(shares, share)
	}
	for _, name := range further {
		shares = append(shares, health.MakeShare(s.now, &api.NodeStatus{Node: name}, nil, nil))
	}
	i := slices.IndexFunc(shares, func(o api.Overview) bool { return o.Node == asked })
	shares[0], shares[i] = shares[i], shares[0]
	return health.MergeShares(s.now, shares, &cluster)
}

// listVerdicts returns those of web1, a, b and the witness.
func listVerdicts(o *api.Overview) []*verdict.Verdict {
	return []*verdict.Verdict{o.Guests[0].Status.Verdict, o.Hosts[0].Verdict, o.Hosts[1].Verdict, o.WitnessVerdict}
}

// joinWords makes a cell of the words for web1, a, b and the witness. It leaves out those that are
// up.
func joinWords(words []string) string {
	cell := words[0]
	for i, name := range []string{"a", "b", "witness"} {
		if words[i+1] != "up" {
			cell += "; " + name + ": " + words[i+1]
		}
	}
	return cell
}

// readWords runs a command, and returns the first group of each pattern as a cell.
func readWords(t *testing.T, socket, line string, patterns ...string) (cell, out string) {
	t.Helper()
	code, out, errOut := runLine(t, socket, line)
	var words []string
	for _, pattern := range patterns {
		m := regexp.MustCompile("(?m)" + pattern).FindStringSubmatch(out)
		if code != exitOK || m == nil {
			t.Fatalf("%s ends with %d, or lacks %s:\n%s%s", line, code, pattern, out, errOut)
		}
		words = append(words, m[1])
	}
	if len(words) == 1 {
		return words[0], out
	}
	return joinWords(words), out
}

// checkHost compares what the commands and the metrics of one host show with its overview.
func checkHost(t *testing.T, o *api.Overview) (shown, metric string) {
	t.Helper()
	const word = `(\S+(?: \S+)*)`
	var words []string
	for _, v := range listVerdicts(o) {
		words = append(words, v.Word)
	}
	page, socket, v := joinWords(words), serveAnswer(t, o), o.Guests[0].Status.Verdict
	status, out := readWords(t, socket, "status", `^web1 +`+word, `^a(?: \(here\))? +`+word, `^b(?: \(here\))? +`+word, `^witness +`+word)
	top, _ := readWords(t, socket, "top --once", `^web1 +(.+?) +[ab-] +(?:lockstep|$)`, `  a: `+word, `  b: `+word, `  witness: `+word)
	show, _ := readWords(t, socket, "show web1", `\Aweb1: (.+?)(?: for \w+)?$`)
	if status != page || top != page || show != v.Word {
		t.Errorf("on %s, status shows %q, top %q, show %q, and the page %q", o.Node, status, top, show, page)
	}
	for _, v := range listVerdicts(o) {
		issues := v.Issues
		if v.Level.Rank() > verdict.Off.Rank() && !v.Has(verdict.Protected, verdict.Up, verdict.Stopped) {
			issues = append([]verdict.Issue{{Why: v.Why, Advice: v.Advice}}, issues...)
		}
		for _, i := range issues {
			if !strings.Contains(out, i.Why) || !strings.Contains(out, i.Advice) || i.Advice == "" || strings.Contains(i.Why+i.Advice, "{") {
				t.Errorf("on %s, status does not explain %+v:\n%s", o.Node, i, out)
			}
		}
	}
	w := httptest.NewRecorder()
	sample := metrics.Snapshot{VMs: []metrics.VM{{Status: &o.Guests[0].Status}}}
	metrics.Handler(metrics.NewRegistry(func() metrics.Snapshot { return sample }, nil)).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if want := fmt.Sprintf(`colod_pair_verdict{code=%q,level=%q,pair="web1"} 1`, v.Code, v.Level); !strings.Contains(w.Body.String(), want) {
		t.Errorf("on %s, the metrics lack %s", o.Node, want)
	}
	return page, fmt.Sprintf("`%s`, %s", v.Code, v.Level)
}

// checkMessages compares the messages and the alert of a situation with the verdicts, and returns
// the cell of the messages.
func checkMessages(t *testing.T, s *simSite, o *api.Overview, alert *alerts.Condition) string {
	t.Helper()
	v := o.Guests[0].Status.Verdict
	var sent []string
	for kind, hosts := range s.events {
		if sent = append(sent, fmt.Sprintf("`%s` from %s", kind, hosts[0])); len(hosts) > 1 {
			t.Errorf("%s is sent more than once: %v", kind, hosts)
		}
	}
	want := string(health.ConditionOf(v))
	isHarm := want != string(notify.Protected) && want != string(notify.ShutDown)
	if isHarm && s.events[want] == nil && s.events[notify.TakenOver] == nil && (v.Code != verdict.Unknown || s.alerts["ColodPartFailed"] == nil) {
		t.Errorf("the verdict is %q, but the messages are %v", v.Word, s.events)
	}
	for kind := range s.events {
		if kind != want && kind != notify.TakenOver && kind != notify.Crashed || v.Level.Rank() < verdict.Warning.Rank() {
			t.Errorf("the verdict is %q, but the message is %s", v.Word, kind)
		}
	}
	// These alerts show as the code of a verdict.
	shownAs := map[string]string{"ColodArbiterNotReady": verdict.Unreachable, "ColodClientsNetworkLost": verdict.AtRisk, "ColodPeerLost": verdict.Unreachable}
	for name, hosts := range s.alerts {
		sent = append(sent, "alert from "+strings.Join(hosts, " and "))
		if !slices.ContainsFunc(listVerdicts(o), func(v *verdict.Verdict) bool { return v.Has(name, shownAs[name]) }) {
			t.Errorf("%s is sent, but no verdict has it", name)
		}
	}
	if alert != nil {
		if name := cmp.Or(alert.SentAs, alert.Name); s.alerts[name] == nil && s.events[name] == nil {
			t.Errorf("%s is not sent, only %v and %v", name, s.alerts, s.events)
		}
		if all := display.ListAttention(o); len(all) == 0 || alert.Severity != alerts.Info && all[0].Level.Rank() < verdict.Level(alert.Severity).Rank() {
			t.Errorf("%s is %s, but the status has only %+v", alert.Name, alert.Severity, all)
		}
	}
	slices.Sort(sent)
	return cmp.Or(strings.Join(sent, ", "), "-")
}

// TestVerdicts: in each state and for each alert, status, show, top, the page, the metrics and the
// messages agree, on every host. testdata/verdicts.txt has what they show. Host a begins as the
// primary, and host b as the secondary.
func TestVerdicts(t *testing.T) {
	table := "| situation | shown | metric | messages | alert |\n|---|---|---|---|---|\n"
	var fixture []string
	seen := map[string]bool{}
	for _, c := range situations {
		t.Run(c.name, func(t *testing.T) {
			lasts := 20 * time.Minute
			var alert *alerts.Condition
			for _, row := range alerts.ListConditions() {
				if row.Name == c.alert {
					alert, lasts, seen[row.Name] = &row, max(lasts, row.For+time.Minute), true
				}
			}
			s := simulate(c.apply, lasts)
			var first *api.Overview
			idle := s.makeOverview("c", "c")
			for _, h := range s.hosts {
				if h.isOff {
					continue
				}
				o, withIdle := s.makeOverview(h.Node), s.makeOverview(h.Node, "c")
				seen[h.State] = true
				if !reflect.DeepEqual(listVerdicts(&withIdle), listVerdicts(&idle)) {
					t.Errorf("%s and a host without a role disagree: %+v, %+v", h.Node, withIdle.Guests[0].Status.Verdict, idle.Guests[0].Status.Verdict)
				}
				shown, metric := checkHost(t, &o)
				if first != nil {
					if !reflect.DeepEqual(listVerdicts(&o), listVerdicts(first)) {
						t.Errorf("a and b disagree: %+v, %+v", first.Guests[0].Status.Verdict, o.Guests[0].Status.Verdict)
					}
					continue
				}
				first = &o
				table += fmt.Sprintf("| %s | %s | %s | %s | %s |\n", c.name, shown, metric, checkMessages(t, s, &o, alert), cmp.Or(c.alert, "-"))
				entry, err := json.Marshal(struct {
					Name     string       `json:"name"`
					Host     string       `json:"host"`
					Overview api.Overview `json:"overview"`
				}{c.name, h.Node, o})
				must.OK(t, err)
				fixture = append(fixture, string(entry))
			}
		})
	}
	for _, row := range alerts.ListConditions() {
		if !seen[row.Name] {
			t.Errorf("no situation has the alert %s", row.Name)
		}
	}
	for state := pair.Idle; state.String() != "invalid"; state++ {
		if !seen[state.String()] {
			t.Errorf("no situation has the state %s", state)
		}
	}
	for path, want := range map[string]string{verdictsTable: table, verdictsFixture: "[\n" + strings.Join(fixture, ",\n") + "\n]\n"} {
		if *updateVerdicts {
			must.OK(t, os.WriteFile(path, []byte(want), 0o644))
		}
		if got, _ := os.ReadFile(path); string(got) != want {
			t.Errorf("%s is out of date; run go test ./cmd/internal/cli -run TestVerdicts -verdicts, and read the difference", path)
		}
	}
}
