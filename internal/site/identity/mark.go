package identity

import (
	"encoding/json"
	"strings"
)

// Record is the ownership record of package arbiter, which converts to it.
type Record struct {
	Pair             string
	Generation       uint64
	Speaker, Standby string
	Ended            bool
	Reason           string
}

// STORED FORMAT: a mark is the end of a record's reason, behind markPrefix. It cannot be a field
// of the record, because every release refuses a record with a field that it does not know.
const markPrefix = " #identity"

// maxTail is how many epochs a mark lists.
const maxTail = 8

// mark says who wrote a record, and which history of the disks it is about.
type mark struct {
	// Generation is that of the record. An earlier release copies a reason into later records,
	// where its mark does not count.
	Generation uint64 `json:"generation"`
	Run        uint64 `json:"run,omitempty"`  // of the primary's colod; 0 if another host wrote it
	Over       uint64 `json:"over,omitempty"` // the run of that name from which it took the VM unasked
	// Parent is the epoch before those of History, if that begins with a new one. A secondary that
	// has missed the primary's last report still knows the primary by it.
	Parent Epoch  `json:"parent,omitempty"`
	Yield  *Yield `json:"yield,omitempty"` // of the host that has written the record, to its primary

	// History is the primary's. Its Epochs begin with the newest one that was safely on its disk,
	// or with "" if none was.
	History
}

// StripMark returns a record's reason as people read it.
func StripMark(reason string) string {
	text, _, _ := strings.Cut(reason, markPrefix)
	return text
}

func formatMark(m *mark) string {
	text, _ := json.Marshal(m) // it has only strings and numbers
	return markPrefix + string(text)
}

// parseMark returns the mark of a record, or nil if an earlier release wrote it.
func parseMark(r Record) *mark {
	_, text, _ := strings.Cut(r.Reason, markPrefix)
	m := new(mark)
	if json.Unmarshal([]byte(text), m) != nil || m.Generation == 0 || m.Generation != r.Generation || m.Check() != nil || checkToken(string(m.Parent)) != nil {
		return nil
	}
	return m
}
