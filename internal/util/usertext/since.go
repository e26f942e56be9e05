package usertext

import (
	"fmt"
	"strings"
	"time"
)

// This file reads how far back a list goes, as people write it: in queries of the API and on the
// command line.

// SinceForms names what ParseSince reads, for help texts.
const SinceForms = "a duration such as 90m or 7d, a time, yesterday, or all"

const longestAgo = 100 * 365 * 24 * time.Hour

// layouts are the forms of a time. A time that names no zone is in the local one.
var layouts = []string{time.RFC3339Nano, "2006-01-02 15:04:05", "2006-01-02 15:04", time.DateOnly}

// ParseSince returns the time that text means. A duration counts back from now, and "all" is the
// zero time.
func ParseSince(text string, now time.Time) (time.Time, error) {
	s := strings.TrimSpace(text)
	if strings.EqualFold(s, "all") {
		return time.Time{}, nil
	}
	if days, ok := map[string]int{"today": 0, "yesterday": 1}[strings.ToLower(s)]; ok {
		year, month, day := now.Local().Date()
		return time.Date(year, month, day-days, 0, 0, 0, 0, time.Local), nil
	}
	if ago, err := ParseDuration(strings.TrimSuffix(s, " ago")); err == nil && ago >= 0 && ago <= longestAgo {
		return now.Add(-ago), nil
	}
	for _, l := range layouts {
		if t, err := time.ParseInLocation(l, s, time.Local); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("%q is neither a duration such as 90m or 7d, nor a time such as 2026-01-31 or 2026-01-31T12:00:00Z, nor all", text)
}
