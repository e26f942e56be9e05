package usertext

import (
	"fmt"
	"math"
	"strings"
	"time"

	"colod/internal/util/lazyre"
)

var (
	durationPart = lazyre.New(`^([0-9.,]*[0-9])[\s\p{Zs}]*([A-Za-zµμ]*)[\s\p{Zs}]*`)
	clockForm    = lazyre.New(`^([0-9]+):([0-9]{2})$`)
)

// findTimeUnit returns a unit in lower case as so many of a unit of package time, or "".
func findTimeUnit(name string) (unit string, times time.Duration) {
	switch name {
	case "ns":
		return "ns", 1
	case "us", "µs", "μs", "usec", "microsecond", "microseconds":
		return "us", 1
	case "ms", "msec", "msecs", "millisecond", "milliseconds":
		return "ms", 1
	case "s", "sec", "secs", "second", "seconds":
		return "s", 1
	case "m", "min", "mins", "minute", "minutes":
		return "m", 1
	case "h", "hr", "hrs", "hour", "hours":
		return "h", 1
	case "d", "day", "days":
		return "h", 24
	case "w", "week", "weeks":
		return "h", 7 * 24
	}
	return "", 0
}

// ParseDuration reads a length of time such as 100 ms, 5min, 7d or 1h 30m, and all that
// [time.ParseDuration] reads.
func ParseDuration(text string) (time.Duration, error) {
	s := strings.TrimSpace(text)
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	bad := fmt.Errorf("%q is not a duration; write a number with its unit, for example 250ms, 10s, 5min or 7d", text)
	if m := clockForm().FindStringSubmatch(s); m != nil {
		return 0, fmt.Errorf("%q has two readings; write %[2]sh%[3]sm or %[2]sm%[3]ss", text, m[1], m[2])
	}
	sum, last := time.Duration(0), time.Duration(math.MaxInt64)
	for rest := s; ; {
		m := durationPart().FindStringSubmatch(rest)
		if m == nil {
			return 0, bad
		}
		number := m[1]
		unit, times := findTimeUnit(strings.ToLower(m[2]))
		switch {
		case number == s && decimal().MatchString(number):
			return 0, fmt.Errorf("%q is not a duration without its unit; write for example %[2]sms, %[2]ss or %[2]smin", text, number)
		case m[2] == "M": // as in systemd.time(7)
			return 0, fmt.Errorf("%q can mean minutes or months; write %smin for minutes, or the number of days, such as 30d", text, s[:len(s)-len(rest)]+number)
		case unit == "":
			return 0, bad
		case strings.Contains(number, ","):
			return 0, refuseSeparator(text, number, m[2], bad)
		}
		part, err := time.ParseDuration(number + unit)
		one, _ := time.ParseDuration("1" + unit)
		if err != nil || part > (math.MaxInt64-sum)/times || one*times >= last { // 1h30d is a slip
			return 0, bad
		}
		last = one * times
		if sum, rest = sum+part*times, rest[len(m[0]):]; rest == "" {
			return sum, nil
		}
	}
}
