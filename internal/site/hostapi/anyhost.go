package hostapi

import "net/url"

// This file has what the daemon and the commands share so that each command works on any host,
// and at any time.

// Offer is announced by a host that answers the routes below Route, and a WaitRequest.
const Offer = "any-host"

// Route returns the beginning of the routes that the named host answers, whichever host is asked.
func Route(host string) string { return "/v1/hosts/" + url.PathEscape(host) }

// What a command may have to wait for, beside a change of roles.
const (
	Operation = "operation" // a restart, a snapshot, a rollback or a change of settings
	Copy      = "copy"
	Backup    = "backup"
	Verify    = "verify"
)

// Copying is the answer while a copy is in the way.
const Copying = "it is being copied to the other host"

// WaitRequest asks whether a command can begin now.
type WaitRequest struct {
	// For lists what would be in its way, beside a change of roles: operation, copy, backup, verify.
	For []string `json:"for,omitempty"`
	// Done says that no command follows. Otherwise other commands wait for the 2 s in which it begins, or until done is sent.
	Done bool `json:"done,omitempty"`
}

// WaitAnswer is the answer to a WaitRequest.
type WaitAnswer struct {
	Busy string `json:"busy,omitempty"` // what is under way and ends by itself, for people; absent if the command can begin
}

// JobAnswer is one line of the answer of a host that runs a command. The last one has the result or the error.
type JobAnswer struct {
	Progress *JobStep `json:"progress,omitempty"`
	Result   *string  `json:"result,omitempty"` // what the command has printed
	Error    string   `json:"error,omitempty"`
}

// JobStep is a line of a command's progress.
type JobStep struct {
	What string `json:"what"`
}

// BackupWanted and a VM's name make an empty file in run_dir, for which systemd starts a backup. The
// daemon has no right to write one.
const BackupWanted = "backup-wanted."

// OfferRemoval is announced by a host that no longer asks for a host that was removed from the site.
const OfferRemoval = "host-removal"
