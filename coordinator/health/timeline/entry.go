// Package timeline turns what happened at a site into sentences for people. The host that did
// something writes the sentence about it, and all hosts keep that sentence unchanged.
package timeline

import "time"

// Route is where the API serves the timeline.
const Route = "/v1/timeline"

// Entry is one thing that happened at the site. Its sentence consists of the field what, followed
// by the field rest.
type Entry struct {
	ID string `json:"id"`
	// Number by which entries are sorted; an effect follows its cause even if the hosts' clocks
	// differ.
	Order int64     `json:"order"`
	Time  time.Time `json:"time"`
	Host  string    `json:"host"` // host that wrote the entry
	// Name of the VM; absent in entries about hosts, the witness, and settings of the whole site.
	VM string `json:"vm,omitempty"`
	// The host that became unreachable or has returned, or "the witness". For a start or a move,
	// the host that had the VM.
	About string `json:"about,omitempty"`
	// What happened: moved, recovered, started, restarted, protected, unprotected, stopped, note,
	// and so on. More kinds may be added.
	Kind Kind `json:"kind"`
	// Why it happened, such as request, host-lost or qemu-ended; absent if that is not known.
	Cause Cause  `json:"cause,omitempty"`
	Level string `json:"level"` // info, or warning if a fault caused what happened
	// How long no output left the VM; absent if that was not measured. It counts from the lost
	// host's last heartbeat, or from the moment when the primary gave the VM up. A client that has
	// to retransmit may wait longer.
	WaitedMS int64 `json:"waited_ms,omitempty"`
	// How long the VM, the host or the witness was unavailable; for a VM, this includes its
	// shutdown but not its boot. It is right only if the hosts' clocks agree.
	DownMS int64  `json:"down_ms,omitempty"`
	Path   string `json:"path,omitempty"` // path of a backup, on the host that wrote the entry
	// Directories of older backups that were deleted for this backup.
	Pruned []string `json:"pruned,omitempty"`
	// First part of the sentence, such as "web1 moved to b"; a reader may add the time, in its own
	// zone.
	What string `json:"what"`
	// Rest of the sentence, such as ", because a stopped answering. Clients waited 0.4 s."
	Rest string `json:"rest"`
	// IDs of the entries for single steps that this entry sums up; those entries are no longer
	// listed.
	Replaces []string `json:"replaces,omitempty"`
}

// Witness stands for the witness in Entry.About. No host can have this name.
const Witness = "the witness"

// BackupNote is how a backup has ended, as its command reports it for the timeline.
type BackupNote struct {
	// Path of the backup's first image, or where the backup was to be stored.
	Path  string `json:"path"`
	Error string `json:"error,omitempty"` // why the backup has failed
	// Directories of older backups that were deleted for this backup.
	Pruned []string `json:"pruned,omitempty"`
}

// Levels of an entry.
const (
	Info    = "info"
	Warning = "warning"
)

// List is the timeline: what happened at the site, as all hosts know it.
type List struct {
	Digest  string  `json:"digest"`  // changes with every new entry
	Entries []Entry `json:"entries"` // oldest first
	// The newest entry in which a VM moved to another host because of a fault, however old that
	// entry is.
	LastTakeover *Entry `json:"last_takeover,omitempty"`
	// Takeovers of other VMs by the same host in the minute before last_takeover, oldest first.
	MovedAlong []Entry `json:"moved_along,omitempty"`
	// The newest entry in which a fault interrupted a VM, preceded by such entries of other VMs
	// from the minute before.
	LastOutage []Entry `json:"last_outage,omitempty"`
}

// Sentence returns the entry's text. The text of a move includes the time of day in the given zone.
func (e *Entry) Sentence(zone *time.Location) string {
	if e.Kind == Moved || e.Kind == Recovered {
		return e.What + " at " + e.Time.In(zone).Format("15:04") + e.Rest
	}
	return e.What + e.Rest
}
