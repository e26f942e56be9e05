package hostapi

import "net/url"

// This file has what the daemon and the commands share so that each command works on any host,
// and at any time.

// Route returns the prefix of the routes that the named host answers. Any host passes such a
// request on to the named host.
func Route(host string) string { return "/v1/hosts/" + url.PathEscape(host) }

// The activities of a VM that a command may have to wait for, besides a change of roles.
const (
	Operation = "operation" // a restart, a snapshot, a rollback or a change of settings
	Copy      = "copy"
	Backup    = "backup"
	Verify    = "verify"
)

// Copying is the value of WaitAnswer.Busy while the command has to wait for a copy.
const Copying = "it is being copied to the other host"

// WaitRequest asks whether a command can begin now.
type WaitRequest struct {
	// For lists what would be in its way, beside a change of roles: operation, copy, backup,
	// verify.
	For []string `json:"for,omitempty"`
	// Done says that no command follows. Otherwise other commands wait for the 2 s in which it
	// begins, or until done is sent.
	Done bool `json:"done,omitempty"`
}

// WaitAnswer is the answer to a WaitRequest.
type WaitAnswer struct {
	// what is under way and ends by itself, for people; absent if the command can begin
	Busy string `json:"busy,omitempty"`
}

// JobAnswer is one line of the answer of a host that runs a command. The last one has the result or
// the error.
type JobAnswer struct {
	Progress *JobStep `json:"progress,omitempty"`
	Result   *string  `json:"result,omitempty"` // what the command has printed
	Error    string   `json:"error,omitempty"`
}

// JobStep is a line of a command's progress.
type JobStep struct {
	What string `json:"what"`
}

// BackupWanted, followed by a VM's name, is the name of an empty file in run_dir. systemd starts a
// backup when the file appears. The daemon itself lacks the rights to write a backup.
const BackupWanted = "backup-wanted."
