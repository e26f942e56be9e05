package api

import (
	"context"
	"net/http"
	"strings"
)

// This file has the API of colod reload. A "setting" is a value that all hosts of the site share,
// such as one from colod set. It overrides the hosts' configuration files.

// ReloadAnswer is the result of reading the configuration file again.
type ReloadAnswer struct {
	File    string         `json:"file"`    // path of the file that was read
	Changes []ConfigChange `json:"changes"` // empty if the daemon already runs with all of the file
	// Problems that the hosts found when they tried the changes, but that are no reason to refuse
	// the changes.
	Warnings []string `json:"warnings,omitempty"`
}

// ConfigChange is one difference between the configuration file and the running daemon.
type ConfigChange struct {
	Pair    string   `json:"pair,omitempty"` // name of the VM; absent for keys of the host
	Kind    string   `json:"kind"`           // added, changed, removed, pending, conflict
	Keys    []string `json:"keys,omitempty"` // keys that have changed
	Applied bool     `json:"applied"`
	Reason  string   `json:"reason,omitempty"` // why the change is not applied, and what to do
	// Why the VM is unprotected until it has been copied again; absent if it keeps its protection.
	NewSecondary string `json:"new_secondary,omitempty"`
}

// RestartAdvice is in the reason of a change that needs a restart of the daemon. The answer has no
// code for that, so the text may not change.
const RestartAdvice = "restart colod"

// NeedsRestart reports whether the reason advises to restart the daemon.
func (c ConfigChange) NeedsRestart() bool { return strings.Contains(c.Reason, RestartAdvice) }

// Kinds of a ConfigChange.
const (
	ConfigAdded   = "added"
	ConfigChanged = "changed"
	ConfigRemoved = "removed"
	// ConfigPending counts as applied: the VM gets the change at its next start.
	ConfigPending = "pending"
	// ConfigConflict is an edit of a key for which the site has another setting. The setting is
	// used.
	ConfigConflict = "conflict"
)

// Reload makes the daemon apply its configuration file.
func (c *Client) Reload(ctx context.Context) (*ReloadAnswer, error) {
	a := new(ReloadAnswer)
	return a, c.do(ctx, http.MethodPost, "/v1/reload", nil, a)
}
