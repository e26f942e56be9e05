package health

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/pair"
)

// This file makes the verdict of one VM from the reports of all its hosts.
//
// A verdict has a code, a level, a short label (its "word"), the reason and advice. Its issues are
// further things that need attention. A report is one host's status of the VM, and Syncing is the
// state in which the VM is copied to a new secondary. A supervised part is something that a host
// checks regularly, such as the witness ("arbiter").

// words has the verdict's word for each code that does not read well as it is.
var words = map[string]string{
	verdict.NoNetwork: "no network", verdict.Damaged: "damaged disks", verdict.AtRisk: "at risk", verdict.Maintenance: "takeovers off",
}

// vm is what the hosts report of one VM.
type vm struct {
	name    string
	primary string              // the host that runs the VM, or ran it last
	lead    *api.OverviewGuest  // the report that knows the VM's state best
	live    []api.OverviewGuest // reports of the hosts that answer: lead, then by name
	hosts   []api.OverviewHost
	now     time.Time
}

// JudgeVM returns the verdict of a VM. There must be at least one report. A report with a note has
// only the VM's state, and a stale report is the last one of a host that does not answer.
func JudgeVM(now time.Time, reports []api.OverviewGuest, hosts []api.OverviewHost) *verdict.Verdict {
	m := newVM(reports, hosts)
	m.now = now
	states := m.listStates()
	first := states[0]
	v := &verdict.Verdict{Code: first.Code, Level: first.Level, Word: cmp.Or(words[first.Code], first.Code), Why: first.Why, Advice: first.Advice}
	if !v.Has(verdict.Unknown, verdict.Halted, verdict.NoNetwork, verdict.Paused, verdict.Damaged, verdict.AtRisk, verdict.Maintenance) {
		v.Since = m.lead.Status.Since // the codes above begin without a change of state
	}
	v.Issues = slices.Concat(states[1:], m.listAlerts(v.Code), m.listNotes(now))
	for i := range v.Issues {
		v.Issues[i].VM = m.name
	}
	return summarize(v)
}

// newVM finds the VM's primary, and picks the lead among the reports. In this order, it prefers a
// report that is not stale, has the newest generation, is from a host with a part in the VM, and is
// from the primary.
func newVM(reports []api.OverviewGuest, hosts []api.OverviewHost) *vm {
	all := slices.SortedFunc(slices.Values(reports), func(a, b api.OverviewGuest) int {
		return cmp.Or(cmp.Compare(b.Status.Generation, a.Status.Generation), strings.Compare(a.Status.Node, b.Status.Node))
	})
	m := &vm{name: all[0].Status.Pair, hosts: hosts}
	for _, r := range all {
		m.primary = cmp.Or(m.primary, r.Primary, r.Status.Speaker)
	}
	rank := func(r api.OverviewGuest) (n int) {
		st := &r.Status
		isOut := st.Role != pair.Primary.String() && (st.State == pair.Ready.String() || st.Generation == 0)
		for _, good := range []bool{!r.Stale, st.Generation == all[0].Status.Generation, !isOut, st.Node == m.primary} {
			if n *= 2; good {
				n++
			}
		}
		return n
	}
	lead := slices.MaxFunc(all, func(a, b api.OverviewGuest) int { return rank(a) - rank(b) })
	if lead.Status.Role == pair.Primary.String() && !lead.Stale && isServing(lead.Status.State) {
		m.primary = lead.Status.Node
	}
	m.lead, m.live = &lead, slices.DeleteFunc(all, func(r api.OverviewGuest) bool { return r.Stale })
	slices.SortFunc(m.live, func(a, b api.OverviewGuest) int { return strings.Compare(a.Status.Node, b.Status.Node) })
	if i := slices.IndexFunc(m.live, func(r api.OverviewGuest) bool { return r.Status.Node == lead.Status.Node }); i > 0 {
		m.live = slices.Insert(slices.Delete(m.live, i, i+1), 0, lead)
	}
	return m
}

// isServing reports whether clients get answers from a primary in this state.
func isServing(state string) bool {
	return slices.Contains([]string{pair.Unprotected.String(), pair.Syncing.String(), pair.Protected.String(), pair.Checkpointing.String()}, state)
}

func (m *vm) findHost(name string) *api.OverviewHost {
	if i := slices.IndexFunc(m.hosts, func(h api.OverviewHost) bool { return h.Name == name }); i >= 0 {
		return &m.hosts[i]
	}
	return &api.OverviewHost{Name: name}
}

// findFailure returns why a supervised part of a host has failed, or "".
func (m *vm) findFailure(host, part string) string {
	if p := findPart(m.findHost(host).Supervision, part); p != nil && p.State == "failed" {
		return cmp.Or(p.Reason, "it does not answer")
	}
	return ""
}

// newState returns a state or an issue. In why and advice, {vm}, {primary} and {secondary} stand
// for the names. detail is another component's text, and is appended to why after a colon.
func (m *vm) newState(code string, level verdict.Level, why, detail, advice string) verdict.Issue {
	fill := strings.NewReplacer("{vm}", m.name, "{primary}", m.primary, "{secondary}", m.lead.Status.Standby).Replace
	if why = fill(why); detail != "" {
		why += ": " + detail
	}
	return verdict.Issue{Code: code, Level: level, Why: sentence(why), Advice: fill(advice)}
}

// listStates returns the states that apply to the VM, at least one. The first gives the verdict its
// code.
func (m *vm) listStates() []verdict.Issue {
	st := &m.lead.Status
	state, reason := st.State, st.Reason
	cause := pair.FindStatusCause(state, reason, pair.Cause(st.Cause))
	if i := slices.IndexFunc(st.Peers, func(p api.Peer) bool { return p.Node == m.primary && p.Up && p.State != "" }); i >= 0 &&
		(state == pair.Ready.String() || state == pair.Fenced.String()) {
		// the primary's report is missing, or older
		state, reason, cause = st.Peers[i].State, "", pair.CauseOther
	}
	if idle, ok := m.judgeNotServing(state, reason, cause); ok {
		return slices.Concat([]verdict.Issue{idle}, m.judgeDisks(), m.judgeMaintenance())
	}
	all := m.judgeService()
	switch isRefused := cause == pair.CauseMustKeepImage; {
	// If the previous copy was refused, a person has to decide, so the VM counts as unprotected. If
	// the copy only waits in the queue, nothing needs a repair, so the VM counts as copying.
	case state == pair.Syncing.String() && isRefused:
		state = pair.Unprotected.String()
	case state == pair.Unprotected.String() && m.lead.Status.Queue != nil && !isRefused:
		state = pair.Syncing.String()
	}
	switch state {
	case pair.Unprotected.String():
		all = append(all, m.judgeUnprotected(reason))
	case pair.Syncing.String():
		all = append(all, m.newState(verdict.Copying, verdict.Warning, "It runs on host {primary}, and is not protected until its copy to another host is complete", "",
			"Wait, and do not reboot host {primary}. colod status --watch shows the progress."))
	default:
		if all = slices.Concat(all, m.judgeDisks(), m.judgeRisks(), m.judgeMaintenance()); len(all) == 0 {
			all = append(all, m.newState(verdict.Protected, verdict.OK, "If host {primary} fails, host {secondary} takes over, and connections stay open", "", ""))
		}
		return all
	}
	return slices.Concat(all, m.judgeDisks(), m.judgeMaintenance())
}

const adviceDown = "Fix that cause, and switch on any host that is off. Do not use --force before you know that the VM runs nowhere."

// judgeNotServing returns the state of a VM that no host is known to serve. It returns false if a
// host serves the VM.
func (m *vm) judgeNotServing(state, reason string, cause pair.Cause) (verdict.Issue, bool) {
	st := &m.lead.Status
	isLost := m.primary != "" && !m.findHost(m.primary).Up
	// The VM was shut down, but the witness has not confirmed that.
	isOff := st.Ended != "" && st.VM == nil && (state == pair.Idle.String() || state == pair.Stopped.String())
	switch witness := m.findFailure(st.Node, "arbiter"); {
	case state == pair.Stopped.String() && st.Speaker == "":
		return m.judgeStopped(), true
	case m.lead.Stale:
		return m.newState(verdict.Unknown, verdict.Critical, "No host of this VM answers. It last ran on host {primary}", "", "Check its hosts, and the network to them."), true
	case st.Problem != "":
		return m.newState(verdict.Unknown, verdict.Critical, "colod on host "+st.Node+" does not know the VM's state", st.Problem, "Check the load and the disks of host "+st.Node+", and journalctl -u colod there."), true
	case isOff && slices.ContainsFunc(st.Peers, func(p api.Peer) bool { return !p.Up || isServing(p.State) }):
		return m.newState(verdict.Unknown, verdict.Critical, "It was shut down, and without the witness host "+st.Node+" cannot tell whether another host has started it", "", "Repair the witness, and switch on any host that is off."), true
	case isOff:
		return m.judgeStopped(), true
	case state == pair.Claiming.String() && witness != "":
		return m.newState(verdict.Down, verdict.Critical, "Host "+st.Node+" may not continue the VM alone, because it cannot use the witness", witness, "Repair the witness, or bring the other host back. Do not use --force before you know that the VM runs nowhere else."), true
	case state == pair.Claiming.String(), state == pair.Switching.String():
		return m.newState(verdict.Moving, verdict.Warning, "Clients wait while the hosts settle which of them continues the VM", reason, "If this lasts, see colod events {vm}."), true
	case isLost && st.Maintenance != nil && st.Role == pair.Secondary.String():
		return m.newState(verdict.Unknown, verdict.Critical, "Host {primary}, which ran it last, does not answer, and takeovers are off", "", "Run colod maintenance off {vm} to let host "+st.Node+" take over."), true
	case isLost:
		return m.newState(verdict.Unknown, verdict.Critical, "Host {primary}, which ran it last, does not answer. Host "+st.Node+" reports", reason, "Check host {primary}, and the network to it. Do not use --force before you know that the VM runs nowhere."), true
	case state == pair.Promoting.String() && !cause.IsStartFailure(), state == pair.Fenced.String():
		return m.newState(verdict.Starting, verdict.Warning, "Host {primary} is making the VM ready for clients"+m.listReasons(), "", "If this lasts, see colod events {vm}."), true
	case !isServing(state):
		return m.newState(verdict.Down, verdict.Critical, "No host runs it"+m.listReasons(), "", adviceDown), true
	}
	return verdict.Issue{}, false
}

// listReasons returns one sentence per host with that host's reason. If no host serves the VM, any
// of them may know what to fix.
func (m *vm) listReasons() (text string) {
	for _, r := range m.live {
		if r.Status.Reason != "" {
			text += ". Host " + r.Status.Node + " reports: " + r.Status.Reason
		}
	}
	return text
}

// startPatience is how long a VM may be off in a restart. Another host starts it within this time.
const startPatience = 15 * time.Second

func (m *vm) judgeStopped() verdict.Issue {
	switch st := &m.lead.Status; {
	case st.Ended == verdict.Deleted:
		return m.newState(verdict.Deleted, verdict.Off, "It was deleted, but is still listed", "", "colod delete {vm} takes it off the list.")
	case st.Ended == verdict.Released:
		return m.newState(verdict.Released, verdict.Off, "colod does not manage it", st.Reason, "colod adopt takes it back, and colod delete {vm} takes it off the list.")
	case st.StartsAfter != "" && m.now.Sub(st.Since) < startPatience:
		return m.newState(verdict.Starting, verdict.Warning, "It was shut down for "+st.StartsAfter+", and is about to start again", "", "If this lasts, see colod events {vm}.")
	case st.StartsAfter != "":
		return m.newState(verdict.Down, verdict.Critical, "It was shut down for "+st.StartsAfter+", and has not started again"+m.listReasons(), "",
			"colod starts it as soon as a host has its disks and reaches the witness. colod start {vm} shows the obstacle, and colod shutdown {vm} leaves it off.")
	case st.Killed != "":
		return m.newState(verdict.Stopped, verdict.Off, "It was powered off", st.Killed, "colod start {vm} starts it.")
	case st.Ended != "":
		return m.newState(verdict.Stopped, verdict.Off, "It is shut down", "", "colod start {vm} starts it.")
	default: // a status from the witness's registry has only the reason
		return m.newState(verdict.Stopped, verdict.Off, "It is shut down", st.Reason, "colod start {vm} starts it.")
	}
}

// judgeService returns why clients get no answer from a primary that runs.
func (m *vm) judgeService() (all []verdict.Issue) {
	st := &m.lead.Status
	// If the only QEMU of a VM hangs, colod leaves it running, so the VM's state looks as if it
	// served clients.
	if why := cmp.Or(st.Halted, m.findFailure(m.primary, "pair/"+m.name+"/vm")); why != "" {
		all = append(all, m.newState(verdict.Halted, verdict.Critical, "It has stopped on host {primary}, and clients get no answer", why, "Fix that cause. If its system has crashed or hangs, run colod reset {vm}."))
	}
	if st.Unreachable != "" && st.Node == m.primary {
		all = append(all, m.newState(verdict.NoNetwork, verdict.Critical, "Clients cannot reach it on host {primary}", st.Unreachable, "Repair that network, or the same network on the other host."))
	}
	if st.Paused && st.Halted == "" {
		all = append(all, m.newState(verdict.Paused, verdict.Warning, "An operator has paused it, and clients get no answer", "", "Resume it with colod resume {vm}."))
	}
	return all
}

// judgeUnprotected returns the state of an unprotected VM. It prefers the plainest cause: no other
// host answers. If another host answers, only the primary's reason says why that host has no copy.
func (m *vm) judgeUnprotected(reason string) verdict.Issue {
	reason, _ = pair.CutNotProtected(reason)
	advice := "If this lasts, fix that cause. colod then protects the VM again."
	var lost []string
	for _, p := range m.lead.Status.Peers {
		if !p.Up {
			lost = append(lost, "host "+p.Node+" does not answer")
		}
	}
	var drained []string
	for _, h := range m.hosts {
		if h.Name != m.primary && h.Up && h.Verdict != nil && h.Verdict.Has(verdict.Drained) {
			drained = append(drained, h.Name)
		}
	}
	switch isAlone := !slices.ContainsFunc(m.hosts, func(h api.OverviewHost) bool { return h.Up && h.Name != m.primary }); {
	case isAlone && len(lost) > 0:
		reason, advice = strings.Join(lost, ", and "), "Bring another host back, and colod protects the VM again."
	case len(drained) > 0 && len(drained)+len(lost) >= len(m.lead.Status.Peers):
		reason, advice = "host "+drained[0]+" is drained", "After the maintenance, run colod host resume on host "+drained[0]+"."
	case len(m.judgeMaintenance()) > 0:
		advice = "colod protects the VM again after the maintenance."
	}
	return m.newState(verdict.Unprotected, verdict.Warning, "It runs only on host {primary}, so the next failure interrupts the service", reason,
		advice+" Until then, a reboot of host {primary} shuts the VM down.")
}

func (m *vm) judgeDisks() []verdict.Issue {
	// The other host keeps an old finding until its next session, so only the lead counts.
	if d := m.lead.Status.Disks; d != nil && d.Damaged != "" {
		return []verdict.Issue{m.newState(verdict.Damaged, verdict.Warning, "One of its hosts has damaged data", d.Damaged,
			"Check the kernel logs of both hosts and the files in the VM, and then choose. Until then, no host takes over automatically. The images that you do not choose are kept.")}
	}
	return nil
}

// judgeRisks returns why a VM that has a secondary would not survive the loss of a host.
func (m *vm) judgeRisks() []verdict.Issue {
	risk := func(why, detail, advice string) []verdict.Issue {
		return []verdict.Issue{m.newState(verdict.AtRisk, verdict.Warning, why, detail, advice)}
	}
	secondary := m.lead.Status.Standby
	for _, host := range []string{secondary, m.primary} {
		if m.findFailure(host, "arbiter") != "" {
			return risk("Host "+host+" cannot use the witness, so the VM stops if the other host fails", "", "Repair the witness, or the network to it.")
		}
		if m.findFailure(host, "arbiter/place") != "" {
			return risk("The witness runs on host "+host+", so the VM stops if that host fails", "", "Move the witness to a third machine: colod setup --witness.")
		}
	}
	for _, r := range m.live {
		switch st := &r.Status; {
		case st.Node != secondary:
		case st.Unreachable != "":
			return risk("Clients could not reach it after a takeover by host {secondary}", st.Unreachable, "Repair that network on host {secondary}.")
		case st.Problem != "":
			return risk("Host {secondary} may be unable to take over", st.Problem, "Check the load and the disks of host {secondary}.")
		}
	}
	if secondary != "" && !m.findHost(secondary).Up {
		return risk("Host {secondary}, which runs the secondary, does not answer", "", "Check host {secondary}, and the network to it.")
	}
	return nil
}

func (m *vm) judgeMaintenance() []verdict.Issue {
	for _, r := range m.live {
		st := &r.Status
		// While two other hosts protect the VM, maintenance on a third host prevents no takeover.
		hostMatters := !m.lead.Status.Protected() || st.Node == m.primary || st.Node == m.lead.Status.Standby
		if st.Maintenance != nil && hostMatters {
			state := m.newState(verdict.Maintenance, verdict.Warning, "It is in maintenance, so no host takes over or restarts it automatically", "",
				"End the maintenance with colod maintenance off {vm} on host "+st.Node+".")
			if why := st.Maintenance.Why; why != "" {
				state.Why = strings.TrimSuffix(state.Why, ".") + " (" + why + ")."
			}
			return []verdict.Issue{state}
		}
	}
	return nil
}

// listAlerts returns the hosts' findings about this VM from the table of alerts. It leaves out
// those that repeat the VM's state, whose code is given.
func (m *vm) listAlerts(code string) (all []verdict.Issue) {
	for _, h := range m.hosts {
		if h.Verdict == nil || !h.Up {
			continue
		}
		for _, i := range h.Verdict.Issues {
			switch {
			case i.VM != m.name:
			// the old primary has not learned it yet
			case i.Code == alertTwoPrimary && code == verdict.Moving:
			case i.Code == alertNoNetwork && m.lead.Status.Protected() && h.Name == m.lead.Status.Standby:
			default:
				all = append(all, i)
			}
		}
	}
	return all
}

// listKept returns the paths of the images that wait for a person on one host. An image that differs
// is among them only if the VM's verdict no longer names the difference.
func (m *vm) listKept(d *api.DiskStatus) (paths []string) {
	if d == nil {
		return nil
	}
	isNamed := len(m.judgeDisks()) > 0
	for _, k := range slices.Concat(d.Kept, d.OnlyHere) {
		if k.Kind == "" || k.Kind == api.KeptDiffering && !isNamed {
			paths = append(paths, k.Path)
		}
	}
	return paths
}

// crashShown is how long a crash needs attention, as in the alert ColodGuestCrashed.
const crashShown = time.Hour

// listNotes returns the issues that have no Find in the table of alerts.
func (m *vm) listNotes(now time.Time) (all []verdict.Issue) {
	add := func(code string, level verdict.Level, why, detail, advice string) {
		all = append(all, m.newState(code, level, why, detail, advice))
	}
	for _, r := range m.live {
		st := &r.Status
		if len(st.Crashes) > 0 && now.Sub(st.Crashes[0].Time) < crashShown {
			add("ColodGuestCrashed", verdict.Warning, "It crashed within the last hour", st.Crashes[0].What, "colod crashes {vm} on host "+st.Node+" shows the last lines of its console.")
		}
		if st.Disks != nil && st.Disks.OneCopy != "" {
			add(verdict.OneCopy, verdict.Warning, "It is lost if one disk fails", st.Disks.OneCopy, "Start it, and wait until it is protected.")
		}
		if paths := m.listKept(st.Disks); len(paths) > 0 {
			add(verdict.KeptImages, verdict.Notice, "Host "+st.Node+" keeps former images, because colod cannot prove that the VM has all their data", strings.Join(paths, ", "),
				"colod disk list {vm} says why, and how to use or delete them.")
		}
		if st.Undone != "" {
			add(verdict.Undone, verdict.Warning, "A change was undone", st.Undone, "Correct the settings with colod set {vm}.")
		}
	}
	if h := m.findHost(m.primary); h.Up && h.Problem != "" {
		add(verdict.NoDetails, verdict.Notice, "Only its state is known here", h.Problem, "Run colod status on host {primary}.")
	}
	st := &m.lead.Status
	if len(st.Pending) > 0 {
		advice := "To apply them now, run colod reboot {vm}."
		if st.Speaker == "" {
			advice = ""
		}
		add(verdict.Pending, verdict.Notice, "These settings wait for its next start", strings.Join(st.Pending, " "), advice)
	}
	if c := &st.Checkpoints; c.SlowedPercent > 0 {
		add(verdict.Slowed, verdict.Notice, fmt.Sprintf("It changes memory fast and is slowed by %d %%, because colod shortens its pauses with more checkpoints", c.SlowedPercent), "",
			"A higher checkpoint.max_pause slows it less.")
	}
	if why, advice := explainLink(st); why != "" {
		add(verdict.Link, verdict.Notice, why, "", advice)
	} else if c := &st.Checkpoints; c.Missed > 0 {
		add(verdict.LongPauses, verdict.Notice, fmt.Sprintf("%d of the last %d pauses took longer than checkpoint.max_pause (%g ms), up to %.0f ms", c.Missed, c.Recent, c.MaxPauseMS, math.Ceil(c.MissedLongestMS)), "", "")
		all[len(all)-1].Advice = c.MissedAdvice
	}
	for _, f := range st.Fallbacks {
		all = append(all, convertFallback(f, st.Node))
	}
	return all
}

// explainLink describes a full or lossy link between the VM's hosts. It uses the same words for all
// VMs of these hosts, so that the status shows them once.
func explainLink(st *api.PairStatus) (why, advice string) {
	used := slices.IndexFunc(st.Peer.Paths, func(p api.PeerPath) bool { return p.Up })
	if used < 0 || !st.Protected() {
		return "", ""
	}
	link := "The link between hosts " + min(st.Node, st.Peer.Node) + " and " + max(st.Node, st.Peer.Node)
	switch st.Peer.Paths[used].Trouble {
	case "full":
		return link + " is full, so answers and checkpoints wait", "Move other traffic off it, or use a faster one. colod top shows each VM's checkpoints."
	case "lossy":
		return link + " loses packets, so answers and checkpoints wait", "Check its cables and switch ports, and whether other traffic fills it. colod host list shows the loss."
	}
	return "", ""
}
