// Package timeline turns what happened at a site into sentences for people. The host that did
// something writes the sentence about it, and all hosts keep that sentence unchanged.
package timeline

import "time"

// Route is where the API serves the timeline.
const Route = "/v1/timeline"

// Entry is one thing that happened. Its sentence is what, followed by rest.
type Entry struct {
	ID string `json:"id"`
	// sorts the entries; an effect follows its cause even if the hosts' clocks differ
	Order int64     `json:"order"`
	Time  time.Time `json:"time"`
	Host  string    `json:"host"` // that wrote the entry
	// absent for hosts, the witness, and settings of the whole site
	VM string `json:"vm,omitempty"`
	// About is the host that has gone or returned, or "the witness". For a start or a move, it is
	// the host that had the VM.
	About string `json:"about,omitempty"`
	// Kind is moved, recovered, started, restarted, protected, unprotected, stopped, note, and so
	// on. More may be added.
	Kind Kind `json:"kind"`
	// such as request, host-lost or qemu-ended; absent if it is not known
	Cause Cause  `json:"cause,omitempty"`
	Level string `json:"level"` // info, or warning for what a fault has caused
	// for how long no output left the VM; absent if that was not measured
	WaitedMS int64 `json:"waited_ms,omitempty"`
	// for how long the VM, the host or the witness was gone, with a VM's shutdown and without its
	// boot
	DownMS int64  `json:"down_ms,omitempty"`
	Path   string `json:"path,omitempty"` // of a backup, on the host that wrote the entry
	// directories of older backups that were deleted for it
	Pruned []string `json:"pruned,omitempty"`
	// such as "web1 moved to b"; a reader may add the time, in its own zone
	What string `json:"what"`
	// such as ", because a stopped answering. Clients waited 0.4 s."
	Rest string `json:"rest"`
	// IDs of the steps that this entry sums up; they are not listed any more
	Replaces []string `json:"replaces,omitempty"`
}

// Witness stands for the witness in Entry.About. No host can have this name.
const Witness = "the witness"

// BackupNote is how a backup has ended, as its command reports it for the timeline.
type BackupNote struct {
	Path   string   `json:"path"`             // of its first image, or where it was to go
	Error  string   `json:"error,omitempty"`  // why it has failed
	Pruned []string `json:"pruned,omitempty"` // see Entry
}

// Levels of an entry.
const (
	Info    = "info"
	Warning = "warning"
)

// List is what happened, as all hosts know it.
type List struct {
	Digest  string  `json:"digest"`  // changes with every new entry
	Entries []Entry `json:"entries"` // oldest first
	// LastTakeover is the newest entry in which a VM went to another host because of a fault,
	// however old it is.
	LastTakeover *Entry `json:"last_takeover,omitempty"`
	// MovedAlong are the takeovers of other VMs by the same host in the minute before that, oldest
	// first.
	MovedAlong []Entry `json:"moved_along,omitempty"`
	// LastOutage is the newest entry in which a fault interrupted a VM, after those of other VMs in
	// the minute before.
	LastOutage []Entry `json:"last_outage,omitempty"`
}

// Sentence returns the entry's text. The text of a move includes the time of day in the given zone.
func (e *Entry) Sentence(zone *time.Location) string {
	if e.Kind == Moved || e.Kind == Recovered {
		return e.What + " at " + e.Time.In(zone).Format("15:04") + e.Rest
	}
	return e.What + e.Rest
}
