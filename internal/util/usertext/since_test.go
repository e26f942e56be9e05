package usertext

import (
	"strings"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	now := time.Date(2026, 11, 21, 15, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"all":                       {},
		"0":                         now,
		"90m":                       now.Add(-90 * time.Minute),
		" 1h30m ":                   now.Add(-90 * time.Minute),
		"1 hour ago":                now.Add(-time.Hour),
		"Yesterday":                 time.Date(2026, 11, now.Local().Day()-1, 0, 0, 0, 0, time.Local),
		"7d":                        now.AddDate(0, 0, -7),
		"1.5d":                      now.Add(-36 * time.Hour),
		"2026-01-31":                time.Date(2026, 1, 31, 0, 0, 0, 0, time.Local),
		"2026-01-31 12:30":          time.Date(2026, 1, 31, 12, 30, 0, 0, time.Local),
		"2026-01-31 12:30:05":       time.Date(2026, 1, 31, 12, 30, 5, 0, time.Local),
		"2026-01-31T12:00:00.25Z":   time.Date(2026, 1, 31, 12, 0, 0, 25e7, time.UTC),
		"2026-01-31T12:00:00+02:00": time.Date(2026, 1, 31, 10, 0, 0, 0, time.UTC),
	} {
		if got, err := ParseSince(text, now); err != nil || !got.Equal(want) {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "lately", "-1h", "7", "d", "1h30d", "99999d", "2026-13-01"} {
		if got, err := ParseSince(text, now); err == nil || !strings.Contains(err.Error(), "neither a duration such as") {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}
