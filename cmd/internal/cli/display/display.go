// Package display formats the parts of a status that several commands show.
package display

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/internal/util/termsafe"
)

// OrNone returns s, or "none" if s is empty.
func OrNone(s string) string {
	if s == "" {
		return "none"
	}
	return s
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
