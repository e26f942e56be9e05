// Package verdict has the type that describes the condition of a VM, a host or the witness. Package
// health makes the verdicts, and the API carries them.
package verdict

import (
	"slices"
	"time"
)

// Verdict gives the condition of a VM, a host or the witness, its reason, and what to do. Programs
// decide by code and level. The texts are for people, and may change.
type Verdict struct {
	Code  string `json:"code"`  // stable name of the condition; see docs/reference/verdicts.md
	Level Level  `json:"level"` // ok, off, notice, warning or critical
	// A short label, such as "protected" or "unprotected, maintenance".
	Word string `json:"word"`
	Why  string `json:"why"` // the reason, in whole sentences
	// What to do, in whole sentences; absent if the condition needs no action.
	Advice string    `json:"advice,omitempty"`
	Since  time.Time `json:"since,omitzero"` // when the state began, if that is known
	// Other things that need attention, the worst first.
	Issues []Issue `json:"issues,omitempty"`
}

// Issue is one thing that needs attention.
type Issue struct {
	// Stable name of the issue: the code of a verdict, the name of an alert, or another code from
	// docs/reference/verdicts.md.
	Code   string `json:"code"`
	Level  Level  `json:"level"` // notice, warning or critical
	Why    string `json:"why"`
	Advice string `json:"advice,omitempty"`
	VM     string `json:"vm,omitempty"`   // VM that the issue concerns
	Host   string `json:"host,omitempty"` // host that has found the issue
	Key    string `json:"key,omitempty"`  // distinguishes issues with the same code
}

// Level says how urgent a verdict or an issue is.
type Level string

// The levels, from the best to the worst.
const (
	OK       Level = "ok"
	Off      Level = "off"      // shut down on purpose
	Notice   Level = "notice"   // nothing is at risk, but a person should know
	Warning  Level = "warning"  // protection is missing or weaker, or clients wait on purpose
	Critical Level = "critical" // clients are without service, or may be
)

// Rank grows with the urgency. A level of a later release counts as a warning.
func (l Level) Rank() int {
	if i := slices.Index([]Level{OK, Off, Notice, Warning, Critical}, l); i >= 0 {
		return i
	}
	return Warning.Rank()
}

// Codes of a VM's verdict.
const (
	Unknown     = "unknown"     // the host that ran it last does not answer
	Down        = "down"        // it runs nowhere, and nobody has shut it down
	Halted      = "halted"      // it has stopped by itself, or its QEMU hangs
	NoNetwork   = "no_network"  // clients cannot reach it
	Starting    = "starting"    // a host is starting it, or opening its network
	Moving      = "moving"      // a takeover or a switchover is under way
	Paused      = "paused"      // by an operator
	Unprotected = "unprotected" // it runs on one host only
	Copying     = "copying"     // unprotected, and the secondary is being made
	Damaged     = "damaged"     // the disks of one host are damaged
	AtRisk      = "at_risk"     // it has a secondary, but a takeover would fail
	Maintenance = "maintenance" // it has a secondary, but takeovers are off
	Protected   = "protected"
	Stopped     = "stopped"
	Deleted     = "deleted"
	Released    = "released" // another program manages it
)

// Codes of the verdict of a host or of the witness. The witness may also be Unknown.
const (
	Up          = "up"
	Unreachable = "unreachable"
)

// Has reports whether the verdict or one of its issues has one of the codes.
func (v *Verdict) Has(codes ...string) bool {
	return slices.Contains(codes, v.Code) || slices.ContainsFunc(v.Issues, func(i Issue) bool { return slices.Contains(codes, i.Code) })
}
