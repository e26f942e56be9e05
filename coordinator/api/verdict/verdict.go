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

// Codes of a VM's verdict. Each comment has the level and the meaning, for
// docs/reference/verdicts.md.
const (
	Stopped     = "stopped"     // off: it was shut down on purpose
	Deleted     = "deleted"     // off: it was deleted, and is still listed
	Released    = "released"    // off: another program manages it
	Unknown     = "unknown"     // critical: the host that ran it last does not answer, colod there hangs, or a shutdown cannot be confirmed
	Moving      = "moving"      // warning: a takeover or a switchover is under way
	Starting    = "starting"    // warning: a host is making it ready for clients
	Down        = "down"        // critical: no host serves it, and nobody has shut it down
	Halted      = "halted"      // critical: its system has crashed, a full or failing disk has stopped it, or its only QEMU hangs
	NoNetwork   = "no_network"  // critical: clients cannot reach it on the primary's host
	Paused      = "paused"      // warning: an operator has paused it
	Unprotected = "unprotected" // warning: it runs on one host only
	Copying     = "copying"     // warning: it is being copied to the other host, and is unprotected until the copy is complete
	Damaged     = "damaged"     // warning: it has a secondary, but the disks of one host are damaged
	AtRisk      = "at_risk"     // warning: it has a secondary, but a takeover would fail, for example because the witness is unusable
	Maintenance = "maintenance" // warning: it has a secondary, but maintenance suspends automatic takeovers
	Protected   = "protected"   // ok: either host may fail now
)

// Codes that only issues have. Each comment has the level and the meaning, for
// docs/reference/verdicts.md.
const (
	OneCopy      = "one_copy"      // warning: only one host has the disks of a stopped VM
	Undone       = "undone"        // warning: settings were undone, because the VM did not start with them
	UnsafeConfig = "unsafe_config" // warning: a host's configuration has a mistake with which the daemon still runs
	KeptImages   = "kept_images"   // notice: a host keeps old images, because colod cannot prove that the VM has all their data
	Pending      = "pending"       // notice: settings wait for the VM's next start
	Drained      = "drained"       // notice: a host was emptied with colod host drain
	NoDetails    = "no_details"    // notice: a host is connected but does not report, for example because its colod is older
	CannotCarry  = "cannot_carry"  // notice: a third host could not run a copy of the VM
	Fallback     = "fallback"      // notice: colod works in a slower or weaker way, because a host lacks something
	Slowed       = "slowed"        // notice: the VM changes memory fast, and the checkpoints that keep its pauses short slow it down
	LongPauses   = "long_pauses"   // notice: pauses took longer than checkpoint.max_pause
	Link         = "link"          // notice: the network between the VM's hosts is full, or loses packets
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
