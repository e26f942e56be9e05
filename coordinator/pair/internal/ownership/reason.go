package ownership

import (
	"strings"

	"colod/coordinator/pair/identity"
)

// This file encodes and decodes the marks in the reason of an ownership record. The reason is a
// sentence for people, and a mark is a fixed text in it by which the hosts decide. StripMark
// removes a different mark, the history of the disks at the reason's end (package identity).

// STORED FORMAT: never reword these texts. They are part of the reason in the witness's record, and
// all hosts decide by them. Only this file reads and writes them.
const (
	resumePrefix   = "the guest is to go on: "
	releasedPrefix = "released on "
	deletedPrefix  = "deleted"
	restartPrefix  = "to start again after " // why, "; " and the cause of the end follow
	handoverInfix  = " hands over: "         // follows the name of a host
)

// Reason is the decoded reason of a record.
type Reason struct {
	// Resume is true if colod may have paused the primary's QEMU. If that colod ends before it has
	// resumed the VM, the next colod resumes it.
	Resume       bool
	Released     bool   // the VM's QEMU may keep running without colod
	Deleted      bool   // the VM was ended for good
	HandedOverBy string // the former primary of a planned change of roles, or ""
	Text         string // the reason for people, without the mark for Resume
}

// ParseReason decodes the reason of a record.
func ParseReason(stored string) Reason {
	stored = identity.StripMark(stored)
	r := Reason{
		Released: strings.HasPrefix(stored, releasedPrefix),
		Deleted:  strings.HasPrefix(stored, deletedPrefix),
	}
	r.Text, r.Resume = strings.CutPrefix(stored, resumePrefix)
	if host, _, ok := strings.Cut(stored, handoverInfix); ok && !strings.Contains(host, " ") {
		r.HandedOverBy = host
	}
	return r
}

// FormatResume returns a reason that decodes with Resume set.
func FormatResume(text string) string { return resumePrefix + text }

// FormatReleased returns the beginning of a reason that decodes with Released set.
func FormatReleased(host string) string { return releasedPrefix + host }

// IsReleasedOn reports whether a stored reason begins as FormatReleased does for that host.
func IsReleasedOn(stored, host string) bool { return strings.HasPrefix(stored, FormatReleased(host)) }

// FormatDeleted returns a reason that decodes with Deleted set.
func FormatDeleted(text string) string { return deletedPrefix + " by an operator: " + text }

// FormatHandover returns a reason that decodes with HandedOverBy set to host.
func FormatHandover(host, text string) string { return host + handoverInfix + text }

// FormatRestart returns text as the reason of a shutdown after which the VM is to start again,
// because of why. If why is "", it returns text without the mark of such a restart.
func FormatRestart(why, text string) string {
	if strings.HasPrefix(text, restartPrefix) {
		_, text, _ = strings.Cut(text, "; ")
	}
	if why == "" {
		return text
	}
	return restartPrefix + why + "; " + text
}

// RestartsAfter returns why the VM, which has ended, is to be started again, or "".
func (t *Tracker) RestartsAfter() string {
	rest, marked := strings.CutPrefix(t.Record.Reason, restartPrefix)
	if why, _, _ := strings.Cut(rest, "; "); marked && t.Record.Ended {
		return why
	}
	return ""
}
