package timeline

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"colod/internal/util/termsafe"
)

// This file has the kinds and causes of what can happen, their wording, and the functions that make
// an entry from them.

// Kind says what happened. The values are stored, and are part of the API.
type Kind string

// The kinds.
const (
	Started     Kind = "started"
	StartFailed Kind = "start-failed"
	Restarted   Kind = "restarted"
	// booted from the disks of another host than the last primary's
	Recovered       Kind = "recovered"
	Adopted         Kind = "adopted"
	Released        Kind = "released"
	Protected       Kind = "protected"
	CopyFailed      Kind = "copy-failed"
	Unprotected     Kind = "unprotected"
	Moved           Kind = "moved" // kept running, on another host
	Stopped         Kind = "stopped"
	Down            Kind = "down" // does not run, although nobody asked for that
	Deleted         Kind = "deleted"
	Paused          Kind = "paused"
	Resumed         Kind = "resumed"
	Reset           Kind = "reset"
	Rebooted        Kind = "rebooted"
	TakeoversOff    Kind = "takeovers-off"
	TakeoversOn     Kind = "takeovers-on"
	SnapshotTaken   Kind = "snapshot-taken"
	SnapshotDeleted Kind = "snapshot-deleted"
	RolledBack      Kind = "rolled-back"
	Configured      Kind = "configured"
	Note            Kind = "note"
	Missing         Kind = "missing" // its only host does not answer
	Blocked         Kind = "blocked" // its output waits for the witness
	BackedUp        Kind = "backed-up"
	BackupFailed    Kind = "backup-failed"
	RequestFailed   Kind = "request-failed" // after its client had gone
	HostDown        Kind = "host-down"
	HostStopped     Kind = "host-stopped"
	HostBack        Kind = "host-back"
	HostDrained     Kind = "host-drained"
	HostResumed     Kind = "host-resumed"
	WitnessDown     Kind = "witness-down"
	WitnessBack     Kind = "witness-back"
)

// Cause says why. The values are stored, are part of the API, and are sent between hosts.
type Cause string

// The causes.
const (
	Request         Cause = "request"
	Reboot          Cause = "reboot" // colod reboot, or --restart
	HostLost        Cause = "host-lost"
	HostLeaves      Cause = "host-leaves"
	DaemonStopped   Cause = "daemon-stopped"
	DaemonRestarted Cause = "daemon-restarted"
	NewSettings     Cause = "new-settings"
	QEMUEnded       Cause = "qemu-ended"
	QEMUKeepsEnding Cause = "qemu-keeps-ending"
	CopyEnded       Cause = "copy-ended" // the other host has not reported why
	Hung            Cause = "hung"
	Sick            Cause = "sick"
	DiskFailed      Cause = "disk-failed"
	Crashed         Cause = "crashed"
	NetworkLost     Cause = "network-lost"
	ReplicationLost Cause = "replication-lost"
	MoveFailed      Cause = "move-failed"
	PoweredOff      Cause = "powered-off"
	KilledLate      Cause = "killed-late"
	KilledCrashed   Cause = "killed-crashed"
	MigratedAway    Cause = "migrated-away"
	Drained         Cause = "drained"
	Snapshot        Cause = "snapshot"
	Repair          Cause = "repair"
)

// Fact is something that happened to a VM, a host or the witness.
type Fact struct {
	Kind      Kind
	VM        string
	Host      string // where it happened; for Protected and CopyFailed the secondary's host
	Cause     Cause
	CauseHost string        // where the cause arose
	Waited    time.Duration // 0 if it was not measured
	Ending    time.Duration // how long a shutdown took, while the VM's services ended
	Detail    string        // a snapshot, settings, an error, or the text of a note
	About     string        // see Entry
	Backup    BackupNote
}

// phrase is the wording of a kind or a cause. {vm}, {host} and {detail} stand for the fact's
// values.
type phrase struct {
	text    string
	isFault bool
}

var kindPhrases = map[Kind]phrase{
	Started:         {text: "{vm} started on host {host}"},
	StartFailed:     {"{vm} could not start on host {host}: {detail}", true},
	Restarted:       {text: "{vm} was restarted on host {host}"},
	Recovered:       {text: "{vm} booted from its disks on host {host}"},
	Adopted:         {text: "{vm}, which was already running on host {host}, is now managed by colod"},
	Released:        {text: "{vm} keeps running on host {host} without colod"},
	Protected:       {text: "{vm} is protected by host {host}"},
	CopyFailed:      {"{vm} could not be copied to host {host}, and stayed unprotected", true},
	Unprotected:     {"{vm} lost its protection", true},
	Moved:           {text: "{vm} moved to host {host}"},
	Stopped:         {text: "{vm} was shut down"},
	Down:            {"{vm} stopped running on host {host}", true},
	Deleted:         {text: "{vm} was deleted"},
	Paused:          {text: "{vm} was paused"},
	Resumed:         {text: "{vm} was resumed"},
	Reset:           {text: "{vm} was reset"},
	Rebooted:        {text: "{vm} rebooted"},
	TakeoversOff:    {text: "{vm} is in maintenance, so its takeovers are off"},
	TakeoversOn:     {text: "{vm} left maintenance, so its takeovers are on"},
	SnapshotTaken:   {text: "Snapshot {detail} of {vm} was taken"},
	SnapshotDeleted: {text: "Snapshot {detail} of {vm} was deleted"},
	RolledBack:      {text: "{vm} was rolled back to {detail}"},
	Configured:      {text: "The settings of {vm} were changed: {detail}"},
	Note:            {text: "{vm} on host {host}: {detail}"},
	Missing:         {"{vm} has no running copy on another host, and may be down", true},
	Blocked:         {"Clients of {vm} get no answer until host {host} can use the witness", true},
	BackedUp:        {text: "A backup of {vm} was written to {detail} on host {host}"},
	BackupFailed:    {"A backup of {vm} failed on host {host}: {detail}", true},
	RequestFailed:   {"The request to {detail}", true},
	HostDown:        {"Host {host} stopped answering", true},
	HostStopped:     {text: "colod was stopped on host {host}"},
	HostBack:        {text: "Host {host} is back"},
	HostDrained:     {text: "Host {host} is being drained, and takes no VMs"},
	HostResumed:     {text: "Host {host} is no longer drained"},
	WitnessDown:     {"The witness failed for host {host}", true},
	WitnessBack:     {text: "The witness is back for host {host}"},
}

var causePhrases = map[Cause]phrase{
	Request:         {text: " on request"},
	Reboot:          {text: " for a reboot"},
	HostLost:        {", because host {host} stopped answering", true},
	HostLeaves:      {text: ", because host {host} was being shut down"},
	Drained:         {text: ", because host {host} was drained"},
	Snapshot:        {text: ", because its memory is being saved for a snapshot"},
	Repair:          {text: ", because its disks are being repaired"},
	DaemonStopped:   {text: ", because colod was stopped on host {host}"},
	DaemonRestarted: {", because colod was restarted on host {host}", true},
	NewSettings:     {text: ", because a changed setting needs a new secondary"},
	QEMUEnded:       {", because its QEMU on host {host} ended unexpectedly", true},
	QEMUKeepsEnding: {", because its QEMU on host {host} failed repeatedly", true},
	CopyEnded:       {", because its copy on host {host} ended", true},
	Hung:            {", because its copy on host {host} stopped responding", true},
	Sick:            {", because host {host} was too slow", true},
	DiskFailed:      {", because its disk or its QEMU on host {host} failed", true},
	Crashed:         {", because its operating system crashed on host {host}", true},
	NetworkLost:     {", because clients could not reach it on host {host}", true},
	ReplicationLost: {", because the replication to host {host} failed", true},
	MoveFailed:      {", because a move to host {host} failed", true},
	PoweredOff:      {text: " by its own operating system"},
	KilledLate:      {" by force, because it did not shut down in time", true},
	KilledCrashed:   {" by force, because it had crashed", true},
	MigratedAway:    {", because another program migrated it", true},
}

const stayedOpen = " Connections stayed open."

// IsFault reports whether the cause is a fault, and not something that a person asked for. An
// unknown cause counts as a fault.
func (c Cause) IsFault() bool {
	p, known := causePhrases[c]
	return p.isFault || !known
}

// Describe returns the entry for a fact, without its ID, order, time and author. An unknown cause,
// such as one of a later release, is called unknown where it matters.
func Describe(f Fact) Entry {
	kind := kindPhrases[f.Kind]
	cause, known := causePhrases[f.Cause]
	e := Entry{VM: f.VM, Kind: f.Kind, Level: Info, About: f.About, DownMS: f.Ending.Milliseconds(), Path: f.Backup.Path, Pruned: f.Backup.Pruned}
	if known {
		e.Cause = f.Cause
	}
	isMove := f.Kind == Moved || f.Kind == Recovered
	switch isLoss := f.Kind == Unprotected || f.Kind == Down; {
	case !known && (isLoss || f.Kind == Moved):
		cause.text = ", for an unknown reason"
	case f.Kind == Down && f.Cause == HostLeaves:
		kind = kindPhrases[Stopped]
	case isLoss && !cause.isFault:
		kind = phrase{text: strings.Replace(kind.text, "lost its protection", "runs unprotected", 1)}
	case f.Kind == WitnessDown:
		cause.text = ": " + termsafe.Line(termsafe.Foreign(f.Detail))
	}
	if kind.isFault || cause.isFault || isMove && !known {
		e.Level = Warning
	}
	// One pass, so that a placeholder in a user's text stays as it is.
	detail := strings.TrimSuffix(termsafe.Foreign(f.Detail), ".")
	e.What = strings.NewReplacer("{vm}", cmp.Or(f.VM, "the site"), "{host}", f.Host, "{detail}", detail).Replace(kind.text)
	e.Rest = strings.ReplaceAll(cause.text, "{host}", f.CauseHost) + "."
	if f.Waited > 0 {
		e.WaitedMS = max(f.Waited.Milliseconds(), 1)
		e.Rest += " Clients waited " + formatWait(f.Waited) + "."
	}
	if f.Kind == Moved {
		e.Rest += stayedOpen
	}
	return e
}

func formatWait(d time.Duration) string {
	switch {
	case d < 100*time.Millisecond:
		return "less than 0.1 s"
	case d < time.Minute:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return d.Round(time.Second).String()
}

// sumUpWithin is the longest time between two steps of one operation.
const sumUpWithin = time.Minute

func isOrderly(c Cause) bool { return c == Request || c == Reboot }

// SumUp makes e replace the steps that led to it, if e ends a restart, a rollback or a deletion.
// before are the earlier entries of the same VM, newest first. A forced shutdown stays an entry of
// its own.
func SumUp(e Entry, before []Entry) Entry {
	follows := func(kinds ...Kind) bool {
		next := e.Time
		for i, kind := range kinds {
			if i >= len(before) {
				return false
			}
			b := before[i]
			if b.Kind != kind || b.Host != e.Host || next.Sub(b.Time).Abs() > sumUpWithin || kind == Stopped && !isOrderly(b.Cause) {
				return false
			}
			next = b.Time
		}
		for _, b := range before[:len(kinds)] {
			e.Replaces = append(e.Replaces, b.ID)
		}
		return true
	}
	switch {
	case e.Kind == Deleted:
		follows(Stopped)
	case e.Kind != Started:
	case follows(Stopped):
		e.Kind, e.Cause, e.What = Restarted, Request, e.VM+" was restarted on request"
	case follows(RolledBack, Stopped):
		e.Kind, e.What = RolledBack, before[0].What+", and was started on host "+e.Host
	}
	return e
}
