package report

import (
	"regexp"
	"sync"
)

// This file recognizes a divergence that comes from a time which each copy has written into its
// output. inClock is a finder (classify.go): it looks at both sides, the two copies' bytes around
// the first difference at e.At, and returns a cause and whether it applies.

// Times as programs write them: of day, with or without a date, fraction and zone; a date alone;
// the basic form of ISO 8601.
var timeForms = sync.OnceValue(func() []*regexp.Regexp {
	const (
		year  = `(?:19|20)\d\d`
		month = `(?:0\d|1[0-2])`
		day   = `(?:[0-2]\d|3[01])`
		name  = `(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)`
		date  = `(?:` + year + `[-/.]` + month + `[-/.]` + day + `|` + day + `[-/. ]` + name + `[-/. ]` + year + `|` + name + ` [ \d]\d)`
		hours = `(?:[01]\d|2[0-3]):[0-5]\d`
		zone  = `(?: ?(?:Z|[+-]\d\d:?\d\d|UTC|GMT|[AP]M))?`
	)
	return []*regexp.Regexp{
		regexp.MustCompile(`(?:` + date + `[T: ] ?)?` + hours + `:[0-6]\d(?:[.,]\d{1,9})?` + zone),
		regexp.MustCompile(date + `(?:[T: ] ?` + hours + zone + `)?`),
		regexp.MustCompile(year + month + day + `T\d{6}(?:[.,]\d{1,9})?Z?`),
	}
})

// timeReach is longer than any such time.
const timeReach = 48

// inClock: both sides have a time at the same place, and it differs there.
func inClock(e *Evidence) (Cause, bool) {
	for _, form := range timeForms() {
		p, ok := timeAt(form, e.Primary, e.At)
		if !ok {
			continue
		}
		if s, ok := timeAt(form, e.Secondary, e.At); ok && s == p {
			return cause(KindClock, "", false), true
		}
	}
	if sinceEpoch(e.Primary, e.At) && sinceEpoch(e.Secondary, e.At) {
		return cause(KindClock, "", false), true
	}
	return Cause{}, false
}

// timeAt finds the time that has, or ends at, the byte at; it returns where that begins.
func timeAt(form *regexp.Regexp, b []byte, at int) (begin int, ok bool) {
	from := max(0, at-timeReach)
	for _, m := range form.FindAllIndex(b[from:min(len(b), at+timeReach)], -1) {
		if begin := from + m[0]; begin <= at && at <= from+m[1] && (begin == 0 || !digit(b[begin-1])) {
			return begin, true
		}
	}
	return 0, false
}

// sinceEpoch tells whether the number at at can be a time since 1970, in seconds with or without a
// fraction, or in milli-, micro- or nanoseconds: between 2014 and 2033, and not at its first
// digits, which change too rarely.
func sinceEpoch(b []byte, at int) bool {
	if !digit(b[at]) {
		return false
	}
	from := at
	for from > 0 && digit(b[from-1]) {
		from--
	}
	if from > 0 && b[from-1] == '.' { // at is in the fraction
		if from-1 < 10 || !digit(b[from-2]) {
			return false
		}
		for from--; from > 0 && digit(b[from-1]); {
			from--
		}
		return seconds(b[from:]) && b[from+10] == '.'
	}
	to := at
	for to < len(b) && digit(b[to]) {
		to++
	}
	switch to - from {
	case 10, 13, 16, 19:
		return at-from >= 3 && seconds(b[from:to]) && (from == 0 || !letter(b[from-1])) && (to == len(b) || !letter(b[to]))
	}
	return false
}

// seconds tells whether b begins with ten digits that give a number from 1.4 to 2 billion.
func seconds(b []byte) bool {
	if len(b) < 11 && len(b) != 10 {
		return false
	}
	for _, c := range b[:10] {
		if !digit(c) {
			return false
		}
	}
	return b[0] == '1' && b[1] >= '4'
}
