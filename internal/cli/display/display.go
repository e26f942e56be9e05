// Package display formats the parts of a status that several commands show.
package display

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
)

// OrNone returns s, or "none" if s is empty.
func OrNone(s string) string {
	if s == "" {
		return "none"
	}
	return s
}

// FormatState returns the pair's state, and adds whether the guest is paused or in maintenance.
func FormatState(p *api.PairStatus) string {
	word := pair.Word(p.State)
	if p.Paused || p.Halted != "" {
		word += ", paused"
	}
	if p.Maintenance != nil {
		word += ", maintenance"
	}
	return word
}

// FormatFailedParts returns a line for each supervised part that is suspect or has failed.
func FormatFailedParts(parts []api.SupervisedPart) (lines []string) {
	for _, p := range parts {
		if p.State == "suspect" || p.State == "failed" {
			lines = append(lines, fmt.Sprintf("%s %s for %s: %s", p.Part, p.State, FormatAge(p.Since), p.Reason))
		}
	}
	return lines
}

// FormatMaintenance returns how long a pair has been in maintenance, why, and what waits for its
// end.
func FormatMaintenance(p *api.PairStatus) string {
	line := "maintenance for " + FormatAge(p.Maintenance.Since)
	if p.Maintenance.Why != "" {
		line += ": " + p.Maintenance.Why
	}
	if p.State == pair.Solo.String() {
		return line + " (the guest is not protected before colod maintenance off)"
	}
	if p.Role == pair.Secondary.String() && !p.Peer.Up {
		return line + " (" + p.Peer.Node + " is lost: colod maintenance off lets this node take over)"
	}
	return line + " (colod maintenance off ends it)"
}

// FormatPeer returns the other node's name and whether it is up.
func FormatPeer(p api.Peer) string {
	switch {
	case p.Node == "":
		return "none"
	case p.Up:
		return termsafe.Line(p.Node) + " up"
	}
	return termsafe.Line(p.Node) + " DOWN"
}

// FormatAge returns the time since t in at most two units, or "-" if t is zero.
func FormatAge(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	switch d := max(time.Since(t), 0); {
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	default:
		return fmt.Sprintf("%dd%02dh", int(d.Hours())/24, int(d.Hours())%24)
	}
}

// FormatCounts lists the counters by name, such as "40 payload, 2 timer".
func FormatCounts(m map[string]uint64) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%d %s", m[k], termsafe.Line(k)))
	}
	return strings.Join(parts, ", ")
}
