package alerts

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/metrics"
	"colod/coordinator/pair"
	"colod/internal/util/loghist"
)

// This file has the longer Find functions of the rows in table.go, and their helpers.
//
// A Find function evaluates one alert on this host, from a view of the host's metrics. It returns a
// match for each subject, such as a VM, for which the alert holds. A "quiet" match causes no
// message, because another message reports the same fault. A supervised part is something that the
// daemon checks regularly, such as the witness or a QEMU.

// Supervised parts that have rows of their own, and the state of a failed one, as the API names
// them.
const (
	partWitness     = "arbiter"
	partCertificate = "certificate"
	partStorage     = "storage"
	stateFailed     = "failed"
)

// expiryWarning is how long before its end a certificate is reported.
const expiryWarning = 30 * 24 * time.Hour

// when returns m if the condition holds.
func when(holds bool, m match) []match {
	if !holds {
		return nil
	}
	return []match{m}
}

// eachVM evaluates a condition for each VM, and adds the VM's name as the label "pair".
func eachVM(find func(*view, *metrics.VM) []match) func(*view) []match {
	return func(v *view) (all []match) {
		for i := range v.VMs {
			for _, m := range find(v, &v.VMs[i]) {
				if m.labels == nil {
					m.labels = labels{}
				}
				m.labels["pair"] = v.VMs[i].Status.Pair
				all = append(all, m)
			}
		}
		return all
	}
}

func isPrimary(st *api.PairStatus) bool { return st.Role == pair.Primary.String() }

// failed returns why a supervised part has failed, if it has.
func (v *view) failed(part string) (reason string, failed bool) {
	for _, p := range v.Parts {
		if p.Part == part && p.State == stateFailed {
			return p.Reason, true
		}
	}
	return "", false
}

func findTwoPrimaries(_ *view, p *metrics.VM) []match {
	i := slices.IndexFunc(p.Status.Peers, func(o api.Peer) bool { return o.Up && o.State == pair.Unprotected.String() })
	if i < 0 || !isPrimary(p.Status) {
		return nil
	}
	return []match{{reason: fmt.Sprintf("it runs on host %s and on host %s", p.Status.Node, p.Status.Peers[i].Node)}}
}

// findLostPeers finds the hosts that this host cannot reach. A match is quiet if a VM of the lost
// host is reported as unprotected anyway.
func findLostPeers(v *view) (all []match) {
	for _, o := range v.Peers {
		missed := slices.ContainsFunc(v.VMs, func(p metrics.VM) bool {
			st := p.Status
			shutDown := st.State == pair.Stopped.String() && st.Speaker == ""
			return !st.Protected() && !shutDown && slices.ContainsFunc(st.Peers, func(q api.Peer) bool { return q.Node == o.Node })
		})
		all = append(all, when(!o.Up, match{labels: labels{"peer": o.Node}, reason: o.Error, quiet: missed})...)
	}
	return all
}

func findLostPaths(v *view) (all []match) {
	for _, o := range v.Peers {
		for _, p := range o.Paths {
			if !p.Up {
				reason, _ := v.failed(fmt.Sprintf("node/%s/path/%d", o.Node, p.Path))
				all = append(all, match{labels: labels{"peer": o.Node, "path": strconv.Itoa(p.Path)}, reason: reason, quiet: !o.Up})
			}
		}
	}
	return all
}

func findManyCheckpoints(v *view, p *metrics.VM) []match {
	const span = 5 * time.Minute
	c := &p.Status.Checkpoints
	all, timed := v.increase("checkpoints "+p.Status.Pair, c.Count, span), v.increase("timer "+p.Status.Pair, c.Reasons["timer"], span)
	rate := (float64(all) - float64(timed)) / span.Seconds()
	return when(rate > 5, match{value: fmt.Sprintf("%.0f", rate)})
}

// findSlow matches if the 99th percentile of the last 5 minutes is above limit, that is, if more
// than 1 of 100 durations were.
func (v *view) findSlow(key string, h *loghist.Hist, limit time.Duration) []match {
	if h == nil {
		return nil
	}
	var slow uint64
	for b := loghist.Buckets - 1; loghist.Upper(b-1) >= limit; b-- {
		slow += h.Count[b]
	}
	slow, all := v.increase("slow "+key, slow, 5*time.Minute), v.increase("all "+key, h.Total, 5*time.Minute)
	return when(slow*100 > all, match{value: "more than " + limit.String(), reason: fmt.Sprintf("%d of %d in the last 5 minutes took that long", slow, all)})
}

// expiresSoon reports whether a certificate has expired, or will within expiryWarning. The
// supervised part must agree with the latter. It knows how long the certificate lives, so it waits
// for the last tenth of a certificate that is renewed every few days.
func (v *view) expiresSoon(part string, end time.Time) bool {
	expiring := slices.ContainsFunc(v.Parts, func(p api.SupervisedPart) bool { return p.Part == part && p.State == stateFailed && p.Expiring })
	return !end.IsZero() && end.Sub(v.now) < expiryWarning && (end.Before(v.now) || expiring)
}

func (v *view) findExpiry(part string, end time.Time, l labels) []match {
	return when(v.expiresSoon(part, end), v.describeExpiry(end, l))
}

func findTokenExpiry(v *view) (all []match) {
	for _, name := range slices.Sorted(maps.Keys(v.TokenExpires)) {
		end := v.TokenExpires[name]
		all = append(all, when(end.Sub(v.now) < expiryWarning, v.describeExpiry(end, labels{"token": name}))...)
	}
	return all
}

func (v *view) describeExpiry(end time.Time, l labels) match {
	m := match{labels: l, value: fmt.Sprintf("%.0f days", max(end.Sub(v.now).Hours()/24, 0)), reason: "it is valid until "}
	if end.Before(v.now) {
		m.reason = "it has expired on "
	}
	m.reason += end.UTC().Format("2006-01-02 15:04 MST")
	return m
}

func findEtcdExpiry(v *view) (all []match) {
	for member, end := range v.EtcdExpires {
		all = append(all, v.findExpiry(partWitness+"/"+member, end, labels{"member": member})...)
	}
	slices.SortFunc(all, func(a, b match) int { return strings.Compare(a.labels["member"], b.labels["member"]) })
	return all
}

// findFailedParts covers every supervised part that has no row of its own, also future ones.
func findFailedParts(v *view) (all []match) {
	for _, p := range v.Parts {
		if p.State != stateFailed {
			continue
		}
		m := match{labels: labels{"part": p.Part, "what": describePart(p.Part)}, reason: p.Reason}
		switch kind, rest, _ := strings.Cut(p.Part, "/"); kind {
		case "node", partStorage:
			continue
		case partWitness:
			if rest == "" {
				continue
			}
			_, m.quiet = v.failed(partWitness)
			m.quiet = m.quiet || v.expiresSoon(p.Part, v.EtcdExpires[rest])
		case partCertificate:
			m.quiet = v.expiresSoon(p.Part, v.CertExpires)
		case "pair":
			m.labels["pair"], _, _ = strings.Cut(rest, "/")
		}
		all = append(all, m)
	}
	return all
}

// partsOfVM has the words for the supervised parts pair/VM/NAME.
var partsOfVM = map[string]string{
	"loop": "colod's control", "proxy": "the data path", "guest": "the health check", "network": "the network",
	"output": "the secondary's output", "vm": "the QEMU", "pace": "the speed", "setup": "the setup",
}

// describePart returns the name of a supervised part as people read it.
func describePart(part string) string {
	switch kind, rest, _ := strings.Cut(part, "/"); {
	case kind == "pair":
		vm, name, _ := strings.Cut(rest, "/")
		return cmp.Or(partsOfVM[name], name) + " of " + vm
	case kind == partWitness && rest != "":
		return "the check of the witness (" + rest + ")"
	}
	return part
}

func findHidingTolerances(v *view, p *metrics.VM) (all []match) {
	for _, t := range p.Reports.Tolerances {
		key := p.Status.Pair + " " + t.Name
		followed, uses := v.increase("followed "+key, t.Followed, time.Hour), v.increase("uses "+key, t.Uses, time.Hour)
		all = append(all, when(followed > 10 && followed*10 > uses, match{labels: labels{"rule": t.Name}, value: strconv.FormatUint(followed, 10)})...)
	}
	return all
}
