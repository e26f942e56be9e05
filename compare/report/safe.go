package report

import (
	"slices"
	"strings"

	"colod/internal/util/lazyre"
)

// This file decides which proposed tolerances are safe. It reads each Rule (remedy.go) from its
// Entry, the YAML text for the configuration.

// A tolerance lets the copies keep different values. That is safe only for a value that the VM
// forgets: after a takeover, clients would otherwise hold an identifier that the VM does not know.

// passingHeader and passingMember match the names of HTTP headers and JSON members whose value the
// VM forgets: the present time, and how long a request took. ruleTarget extracts from an entry the
// header, the JSON member or the pattern that it hides.
var (
	passingHeader = lazyre.New(`(?i)^(date|expires|age|server-timing|x-(runtime|time|now|[a-z-]*(response|process|processing|render|service|execution)-time|[a-z-]*(duration|elapsed)(-ms)?))$`)
	passingMember = lazyre.New(`(?i)^((server|current|response|render|query)[-_]?)?(now|time|timestamp|ts|generated([-_]?at)?|uptime|took|elapsed|duration)([-_]?(s|ms|us|ns))?$`)
	ruleTarget    = lazyre.New(`, (?:header: ([\w-]+)|pattern: '"([\w-]+)"\\s.*|pattern: '(.*)'|uncompared: true)}$`)
)

// isSafe reports whether a rule hides only what the VM does not keep. A stored report can have
// other rules.
func (r Rule) isSafe() bool {
	switch m := ruleTarget().FindStringSubmatch(r.Entry); {
	case m == nil:
		return false
	case r.isForLine():
		return true
	case m[1] != "":
		return passingHeader().MatchString(m[1])
	case m[2] != "":
		return passingMember().MatchString(m[2])
	case m[3] != "":
		return slices.ContainsFunc(timePatterns, func(t timePattern) bool { return t.pattern == m[3] })
	}
	return true
}

// describeTarget says in words what a safe rule hides.
func describeTarget(entry string) string {
	switch m := ruleTarget().FindStringSubmatch(entry); {
	case m[1] != "":
		return "the header " + m[1]
	case m[2] != "":
		return "the field " + m[2]
	case hidesDuration(entry):
		return "the duration"
	case hidesRate(entry):
		return "the transfer rate"
	case m[3] != "":
		return "the time of day"
	}
	return "all datagrams"
}

// mayFollowRule reports whether a difference that a rule has hidden may have caused this one. A
// duration differs anyway, and only its length or its place has kept the rule from hiding it.
func (r *Report) mayFollowRule() bool {
	return r.Rule != "" && (r.Cause.Kind != KindPlainData || r.Cause.Field != durationField)
}

// mayQuoteStored reports whether a time in the body of a response is probably one that the VM has
// stored.
func (r *Report) mayQuoteStored() bool {
	verb, _, _ := strings.Cut(r.Request, " ")
	return !slices.Contains([]string{"", "GET", "HEAD"}, verb) || r.Flow.servesStored()
}

// servesStored reports whether the flow's service carries what users have stored, such as rows,
// mails and files.
func (f *Flow) servesStored() bool {
	return slices.Contains([]string{"postgresql", "mysql", "redis", "memcached", "mongodb", "ldap", "imap", "pop3", "smtp", "nntp", "ftp"}, f.Service)
}
