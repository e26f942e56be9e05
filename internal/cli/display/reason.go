package display

import (
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
)

// FormatReason returns why pair p of node st is in its state, with a warning if the guest is
// unprotected. fetched is when the daemon returned st.
func FormatReason(st *api.NodeStatus, p *api.PairStatus, fetched time.Time) string {
	if deleted, _, ok := strings.Cut(p.Reason, ": ended by an operator"); ok && p.State == pair.Stopped.String() {
		return deleted
	}
	if p.State != pair.Solo.String() || p.Problem != "" {
		return p.Reason
	}
	const warning = "NOT PROTECTED, the next failure interrupts the service: "
	reason := strings.TrimPrefix(p.Reason, "not protected: ") // the warning has these words
	if !isCutOff(st, p) {
		return warning + reason
	}
	var lost []string
	for _, peer := range p.Peers {
		lost = append(lost, formatSilence(peer, fetched))
	}
	text := warning + strings.Join(lost, ", and ")
	if p.Halted != "" { // the reason then says what resumes the guest
		text += "; " + reason
	}
	return text
}

// isCutOff reports whether no other node answers, neither one of the pair nor a spare one. If one
// answers, only the daemon's reason says why it has no copy.
func isCutOff(st *api.NodeStatus, p *api.PairStatus) bool {
	if len(p.Peers) == 0 || slices.ContainsFunc(p.Peers, func(o api.Peer) bool { return o.Up }) {
		return false
	}
	return !slices.ContainsFunc(st.Supervision, func(part api.SupervisedPart) bool {
		node, ok := strings.CutPrefix(part.Part, "node/")
		return ok && !strings.Contains(node, "/") && part.State == "ok" &&
			!slices.ContainsFunc(p.Peers, func(o api.Peer) bool { return o.Node == node })
	})
}

// formatSilence says that a node does not answer, and since when if its last heartbeat shows that.
func formatSilence(peer api.Peer, fetched time.Time) string {
	var ago []float64
	for _, path := range peer.Paths {
		if path.HeardMS >= 0 {
			ago = append(ago, path.HeardMS)
		}
	}
	if len(ago) == 0 || slices.ContainsFunc(peer.Paths, func(p api.PeerPath) bool { return p.Up }) {
		return "host " + peer.Node + " does not answer"
	}
	heard := fetched.Add(-time.Duration(slices.Min(ago) * float64(time.Millisecond)))
	layout := "15:04"
	if heard.Format(time.DateOnly) != fetched.Format(time.DateOnly) {
		layout = "2006-01-02 15:04"
	}
	return "host " + peer.Node + " has not answered since " + heard.Format(layout)
}
