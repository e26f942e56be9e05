package events

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/stored"
)

// This file has only its modification time, which Git does not keep.
func TestStoredSignOfLife(t *testing.T) {
	if f := stored.Copy(t, "a/events/alive"); len(f.Data) > 0 {
		t.Errorf("the file has content that no reader reads: %q", f.Data)
	}
}

func TestStoredTimeline(t *testing.T) {
	f := stored.Copy(t, "a/events/timeline/00000001.jsonl")
	book, err := OpenBook(f.Dir, "a", nil)
	must.OK(t, err)
	defer book.Close()
	// The file has the entries in the order of their arrival, and the book sorts them.
	var lines []json.RawMessage
	must.OK(t, json.Unmarshal(f.JSON(), &lines))
	all := book.All().Entries
	if len(all) != len(lines) {
		t.Fatalf("%d entries of %d", len(all), len(lines))
	}
	for _, entry := range all {
		i := slices.IndexFunc(lines, func(line json.RawMessage) bool { return bytes.HasPrefix(line, []byte(`{"id":"`+entry.ID+`"`)) })
		if i < 0 {
			t.Fatalf("the file has no entry %+v", entry)
		}
		stored.CheckHas(t, entry, lines[i])
	}
}
