// Package health gives each VM, each host and the witness a verdict: its condition, the reason, and
// what to do. The status, top, the web page, the messages and the metrics all show these verdicts,
// and judge nothing themselves.
//
// The package has no I/O and no clock. A verdict depends on what the hosts report, and not on which
// host asks, so all hosts that reach each other come to the same verdict.
package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/health/alerts"
	"colod/coordinator/health/metrics"
	"colod/internal/fallback"
)

// This file judges the hosts and the witness, and vm.go judges a VM. An issue is one thing in a
// verdict that needs attention. A finding is an alert that holds now (package alerts), and a trend
// is a finding that needs the host's past. A share is one host's part of the overview (merge.go).

// Alerts that the verdicts treat specially.
const (
	alertWitness     = "ColodArbiterNotReady"
	alertWitnessCert = "ColodEtcdCertificateEnds"
	alertPeerLost    = "ColodPeerLost"
	alertNoNetwork   = "ColodClientsNetworkLost"
	alertTwoPrimary  = "ColodTwoSpeakers"
	alertParted      = "ColodDisksParted"
)

// JudgeHost returns what a host finds wrong with itself and its VMs. sample is the host's latest
// snapshot of metrics. It supplies the certificates' expiry, and may be nil. trends are the
// findings of the host's alerts.Evaluator.
func JudgeHost(now time.Time, st *api.NodeStatus, sample *metrics.Snapshot, trends []alerts.Finding) *verdict.Verdict {
	s := metrics.Snapshot{Host: st.Node, Parts: st.Supervision}
	if sample != nil {
		s.CertExpires, s.EtcdExpires, s.TokenExpires = sample.CertExpires, sample.EtcdExpires, sample.TokenExpires
	}
	for i := range st.Pairs {
		s.VMs = append(s.VMs, metrics.VM{Status: &st.Pairs[i]})
	}
	s.Peers = ListPeers(st.Pairs)
	v := &verdict.Verdict{Code: verdict.Up, Level: verdict.OK, Word: "up", Why: "Host " + st.Node + " answers.", Since: st.Since}
	for _, f := range slices.Concat(alerts.FindPresent(now, &s), trends) {
		// Only the primary's host sends a message about parted disks, but that host may be off.
		if !f.Quiet || f.Name == alertParted {
			v.Issues = append(v.Issues, convertFinding(&f, st.Node))
		}
	}
	for _, w := range st.Warnings {
		v.Issues = append(v.Issues, verdict.Issue{
			Code: verdict.UnsafeConfig, Level: verdict.Warning, Host: st.Node, Key: w.Key,
			Why:    sentence("The configuration of host " + st.Node + " is not safe: " + w.String()),
			Advice: "Correct it, then run colod reload there.",
		})
	}
	for _, f := range st.Fallbacks {
		v.Issues = append(v.Issues, convertFallback(f, st.Node))
	}
	return v
}

// MarkDrained adds to the verdict of JudgeHost that the host was emptied for maintenance.
func MarkDrained(h *api.OverviewHost) {
	h.Verdict.Issues = append(h.Verdict.Issues, verdict.Issue{
		Code: verdict.Drained, Level: verdict.Notice, Host: h.Name,
		Why: "It is drained, so it takes no VM and no secondary.", Advice: "After the maintenance, run colod host resume on host " + h.Name + ".",
	})
}

// MarkUncarried adds to the verdict of JudgeHost why the host could not run a copy of some VMs.
func MarkUncarried(h *api.OverviewHost, whyByVM map[string]string) {
	for _, vm := range slices.Sorted(maps.Keys(whyByVM)) {
		h.Verdict.Issues = append(h.Verdict.Issues, verdict.Issue{
			Code: verdict.CannotCarry, Level: verdict.Notice, VM: vm, Host: h.Name, Key: h.Name + " " + vm,
			Why:    sentence("Host " + h.Name + " cannot run a copy of it: " + whyByVM[vm]),
			Advice: "Fix that on host " + h.Name + ". Until then, that host cannot protect the VM after the loss of another one.",
		})
	}
}

// ListPeers returns the other hosts of some VMs, each once.
func ListPeers(vms []api.PairStatus) (all []api.Peer) {
	for i := range vms {
		for _, p := range slices.Concat(vms[i].Peers, []api.Peer{vms[i].Peer}) {
			if p.Node != "" && !slices.ContainsFunc(all, func(o api.Peer) bool { return o.Node == p.Node }) {
				all = append(all, p)
			}
		}
	}
	return all
}

func convertFinding(f *alerts.Finding, host string) verdict.Issue {
	level := map[string]verdict.Level{alerts.Critical: verdict.Critical, alerts.Warning: verdict.Warning, alerts.Info: verdict.Notice}[f.Severity]
	why := f.Title
	if f.Reason != "" {
		why += ": " + f.Reason
	}
	return verdict.Issue{Code: f.Name, Level: level, Why: sentence(why), Advice: f.Advice, VM: f.VM, Host: host, Key: f.Key}
}

func convertFallback(f fallback.Fallback, host string) verdict.Issue {
	return verdict.Issue{
		Code: verdict.Fallback, Level: verdict.Notice, Host: cmp.Or(f.Node, host), Key: f.Name,
		Why: fmt.Sprintf("On host %s, %s: %s (fallback %s).", cmp.Or(f.Node, host), f.Effect, f.Cause, f.Name), Advice: sentence(capitalize(f.Fix)),
	}
}

// judgeSite gives each VM, each host and the witness of an overview its verdict. reports are the
// VMs as each host has reported them. The hosts have the verdicts of JudgeHost, or none if they
// have given no share.
func judgeSite(now time.Time, o *api.Overview, reports []api.OverviewGuest) {
	byVM := map[string][]api.OverviewGuest{}
	for _, r := range reports {
		byVM[r.Status.Pair] = append(byVM[r.Status.Pair], r)
	}
	for i := range o.Hosts {
		if h := &o.Hosts[i]; h.Verdict == nil {
			st := api.NodeStatus{Node: h.Name, Since: h.Since}
			for _, r := range reports {
				if r.Status.Node == h.Name && !r.Stale {
					st.Pairs = append(st.Pairs, r.Status)
				}
			}
			h.Verdict = JudgeHost(now, &st, nil, nil)
		}
	}
	for i := range o.Guests {
		st := &o.Guests[i].Status
		st.Verdict = JudgeVM(now, byVM[st.Pair], o.Hosts)
	}
	o.WitnessVerdict = judgeWitness(o.Hosts)
	for i := range o.Hosts {
		o.Hosts[i].Verdict = finishHost(o, &o.Hosts[i])
	}
}

// finishHost returns a host's verdict without the issues that another verdict shows.
func finishHost(o *api.Overview, h *api.OverviewHost) *verdict.Verdict {
	if !h.Up {
		v := &verdict.Verdict{
			Code: verdict.Unreachable, Level: verdict.Warning, Word: "unreachable",
			Why: "Host " + h.Name + " does not answer.", Advice: "Check that it is on, that colod runs there, and the network between the hosts.",
		}
		for _, other := range o.Hosts {
			if p := findPart(other.Supervision, "node/"+h.Name); p != nil && p.State != "ok" && v.Since.IsZero() {
				v.Since, v.Why = p.Since, sentence("Host "+other.Name+" cannot reach host "+h.Name+": "+cmp.Or(p.Reason, "it does not answer"))
			}
		}
		return v
	}
	v := *h.Verdict // which may be cached, so it is not changed
	v.Issues = slices.DeleteFunc(slices.Clone(v.Issues), func(i verdict.Issue) bool {
		isOfVM := slices.ContainsFunc(o.Guests, func(g api.OverviewGuest) bool { return g.Status.Pair == i.VM })
		isOfLost := slices.ContainsFunc(o.Hosts, func(l api.OverviewHost) bool { return !l.Up && i.Key == alertPeerLost+" "+l.Name })
		return isOfVM || isOfLost || i.Code == alertWitness || i.Code == alertWitnessCert
	})
	if h.Problem != "" {
		v.Issues = append(v.Issues, verdict.Issue{Code: verdict.NoDetails, Level: verdict.Notice, Host: h.Name, Why: sentence(h.Problem), Advice: "Run colod status on host " + h.Name + "."})
	}
	return summarize(&v)
}

func judgeWitness(hosts []api.OverviewHost) *verdict.Verdict {
	v := &verdict.Verdict{Code: verdict.Unknown, Level: verdict.Notice, Word: "not checked yet", Why: "No host has checked the witness yet."}
	var failed []verdict.Issue
	for _, h := range hosts {
		if p := findPart(h.Supervision, "arbiter"); p != nil && p.State != "new" {
			v.Code, v.Level, v.Word, v.Why = verdict.Up, verdict.OK, "up", "The witness would accept a takeover."
		}
		for _, i := range h.Verdict.Issues {
			switch i.Code {
			case alertWitness:
				failed = append(failed, i)
			case alertWitnessCert:
				v.Issues = append(v.Issues, i)
			}
		}
	}
	if len(failed) > 0 {
		var names []string
		for _, i := range failed {
			names = append(names, i.Host)
		}
		v.Code, v.Level, v.Word = verdict.Unreachable, verdict.Warning, "unusable from "+strings.Join(names, ", ")
		v.Why, v.Advice = failed[0].Why, failed[0].Advice
	}
	return summarize(v)
}

// labels has, by an issue's code, what the issue adds to the word of a verdict. A warning without a
// label adds "needs attention", and a notice without a label changes neither the word nor the
// level.
var labels = map[string]string{
	verdict.Halted: "halted", verdict.NoNetwork: "no network", verdict.Paused: "paused", verdict.Unprotected: "unprotected",
	verdict.Copying: "copying", verdict.Damaged: "damaged disks", verdict.AtRisk: "at risk", verdict.Maintenance: "maintenance",
	alertTwoPrimary: "two primaries", alertParted: "parted disks", "ColodBackupFailed": "backup failed", "ColodBackupOverdue": "backup overdue",
	"ColodGuestCrashed": "crashed", "ColodStorageLow": "low on space",
	verdict.OneCopy: "one copy", verdict.KeptImages: "kept images", verdict.Pending: "settings pending", verdict.Undone: "settings undone", verdict.NoDetails: "no details", verdict.Drained: "drained",
}

// ExtendsWord reports whether a verdict with this issue has a label behind its word.
func ExtendsWord(i verdict.Issue) bool { return labels[i.Code] != "" || i.Level != verdict.Notice }

// summarize orders the issues and removes repetitions. The worst issue that counts (see labels)
// extends the verdict's word, and may raise its level.
func summarize(v *verdict.Verdict) *verdict.Verdict {
	var issues []verdict.Issue
	for _, i := range v.Issues {
		if !slices.ContainsFunc(issues, func(o verdict.Issue) bool { return o.Code == i.Code && o.Key == i.Key }) {
			issues = append(issues, i)
		}
	}
	slices.SortStableFunc(issues, func(a, b verdict.Issue) int { return b.Level.Rank() - a.Level.Rank() })
	v.Issues = issues
	if at := slices.IndexFunc(issues, ExtendsWord); at >= 0 {
		i := issues[at]
		v.Word = fmt.Sprintf("%s, %s", v.Word, cmp.Or(labels[i.Code], "needs attention"))
		if i.Level.Rank() > v.Level.Rank() {
			v.Level = i.Level
		}
	}
	return v
}

func findPart(parts []api.SupervisedPart, name string) *api.SupervisedPart {
	if i := slices.IndexFunc(parts, func(p api.SupervisedPart) bool { return p.Part == name }); i >= 0 {
		return &parts[i]
	}
	return nil
}

// sentence ends a text with a full stop. It leaves the first letter alone, which may be that of a
// name.
func sentence(text string) string {
	if text == "" || strings.HasSuffix(text, ".") || strings.HasSuffix(text, "?") {
		return text
	}
	return text + "."
}

// capitalize makes the first letter a capital. The text must begin with an ordinary word, and not
// with a name.
func capitalize(text string) string {
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + text[1:]
}
