package api

import (
	"time"
)

// AuditEntry says who asked for an operation, and how it ended. The audit log has one entry per
// line, as a JSON object, in the order in which the operations ended.
type AuditEntry struct {
	// When the entry was written; the operation began took_ms earlier.
	Time    time.Time      `json:"time"`
	Node    string         `json:"node"`           // host that wrote the entry
	Pair    string         `json:"pair,omitempty"` // name of the VM
	What    string         `json:"what"`           // the operation
	Who     AuditWho       `json:"who"`
	Args    map[string]any `json:"args,omitempty"` // arguments of the operation
	Outcome string         `json:"outcome"`        // begun, done, failed
	Error   string         `json:"error,omitempty"`
	TookMS  int64          `json:"took_ms"`
}

// AuditWho identifies who asked for an operation.
type AuditWho struct {
	// User ID of the process that connected to the API's socket, as the kernel reports it.
	UID *uint32 `json:"uid,omitempty"`
	PID int32   `json:"pid,omitempty"` // ID of that process
	// Name of the user, the certificate or the token; "colod" for what colod did automatically.
	Name string `json:"name"`
}
