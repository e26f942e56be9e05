package identity

import (
	"encoding/json"
	"strings"
)

// This file has the stored format of the mark, by which an ownership record names the run of colod
// that wrote it, and the history of the primary's disks. A run is one colod process. A history
// lists epochs, the periods in which a host wrote the VM's disks (history.go).

// Record has the fields of the ownership record of package witness, so that one converts to the
// other. It has the VM's name, and the hosts of its primary and its secondary.
type Record struct {
	VM                 string
	Generation         uint64
	Primary, Secondary string
	Ended              bool
	Reason             string
}

// STORED FORMAT: a mark is the JSON at the end of an ownership record's reason, after markPrefix.
// It is no field of the record, because a host of release e72ed8ef refuses a record with a field
// that it does not know.
const markPrefix = " #identity"

// maxTail is how many epochs a mark lists.
const maxTail = 8

// mark says which run of colod wrote an ownership record, and which history of the disks the record
// is about.
type mark struct {
	// Generation is the record's generation. A stored reason may have been copied, with its mark,
	// from an older record. Then the generation does not match, and the mark does not count.
	Generation uint64 `json:"generation"`
	// Run is the run of the primary's colod (see Options.Run). It is 0 if another host wrote the
	// record.
	Run uint64 `json:"run,omitempty"`
	// Over is the run with the same host name from which this run took the VM, without a person or
	// another host having asked for that.
	Over uint64 `json:"over,omitempty"`
	// Parent is the epoch before those of History, if History begins with a new epoch. A secondary
	// that has missed the primary's last report still recognizes the primary by Parent.
	Parent Epoch `json:"parent,omitempty"`
	// Yield is set if the host that wrote the record gives the VM back to the host that the record
	// names as primary.
	Yield *Yield `json:"yield,omitempty"`

	// History is the primary's history. Its Epochs begin with the newest epoch that was safely
	// saved on the primary's disk, or with "" if none was.
	History
}

// StripMark returns an ownership record's reason without the mark, as people read it.
func StripMark(reason string) string {
	text, _, _ := strings.Cut(reason, markPrefix)
	return text
}

func formatMark(m *mark) string {
	text, _ := json.Marshal(m) // it has only strings and numbers
	return markPrefix + string(text)
}

// parseMark returns the mark of an ownership record. It returns nil if the mark is missing, invalid
// or of another generation.
func parseMark(r Record) *mark {
	_, text, _ := strings.Cut(r.Reason, markPrefix)
	m := new(mark)
	if json.Unmarshal([]byte(text), m) != nil || m.Generation == 0 || m.Generation != r.Generation || m.Check() != nil || checkToken(string(m.Parent)) != nil {
		return nil
	}
	return m
}
