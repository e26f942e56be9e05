package disk

import (
	"encoding/json"
	"path/filepath"
	"testing"
)

// FuzzSaved: whatever another host says of a snapshot, its images are among the snapshots.
func FuzzSaved(f *testing.F) {
	f.Add([]byte(`{"format":1,"id":"x1","name":"before","disks":[{"disk":0,"format":"qcow2","size":512},{"disk":1,"format":"raw"}]}`))
	f.Add([]byte(`{"format":1,"id":"x1","name":"../../etc","disks":[{"disk":-1}]}`))
	l := &Layout{Dir: "/nowhere/state", Disks: []Disk{{Path: "/nowhere/a", Kind: Replicated}, {Path: "/nowhere/b", Kind: Replicated, Device: true}}}
	f.Fuzz(func(t *testing.T, text []byte) {
		var s Saved
		if json.Unmarshal(text, &s) != nil || l.ValidSaved(&s) != nil {
			return
		}
		l.Discard(&s)
		_, _ = l.SavedFiles(&s)
		for i := range s.Disks {
			d := &s.Disks[i]
			if d.Disk >= len(l.Disks) {
				continue
			}
			if dir := filepath.Dir(l.savedFile(s.Name, d)); dir != []string{"/nowhere/a.snapshots", "/nowhere/state/snapshots"}[d.Disk] {
				t.Errorf("an image of %s is in %s", text, dir)
			}
		}
	})
}
