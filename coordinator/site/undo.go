package site

import (
	"fmt"
	"strings"
)

// This file changes the description when a VM has not started with new settings, and goes back to
// its last working ones. roster/undo.go decides when that happens.
//
// The description is the data that all hosts of the site share (description.go). A setting is a
// value in it that overrides the hosts' colod.yaml. It is "active" if it applies now, and "pending"
// if it waits for the VM's next start. rules.go explains the flags local and perHost.

// UndoAuthor is the author of the settings with which a VM has gone back to its last working
// machine.
const UndoAuthor = "colod (a start had failed)"

// Undo gives the keys in working their last working values, for a VM that does not run. It returns
// the keys that only this host's file decides. It makes no setting for those, because a setting
// would change them on the other hosts too.
func (h *Host) Undo(c *Change, vm string, working map[string]string) (own []string) {
	var file values
	if p := findVM(h.File, vm); p != nil {
		file = p.ListValues()
	}
	for _, key := range sortKeys(working) {
		_, set := c.get(active, vm, key)
		inFile, has := file[key]
		switch r := ruleOf(vm, key); {
		case r&local != 0, r&perHost != 0 && !set:
			// No setting may have this key, or the files may differ in it and it has no setting.
			own = append(own, key)
		case r&perHost != 0 && has && inFile == working[key]:
			// A setting has failed, and the file has the working value. Each host uses its file
			// again.
			c.drop(active, vm, key)
		default:
			c.put(active, vm, key, working[key])
		}
	}
	return own
}

// UndoDisk drops the settings of an added disk that the VM has never used.
func (c *Change) UndoDisk(vm string, number int) {
	c.dropItem(active, vm, fmt.Sprintf("disks[%d]", number))
	c.dropItem(pending, vm, fmt.Sprintf("disks[%d]", number))
}

// UndoPending drops the pending settings of a VM, and returns them as KEY=VALUE.
func (c *Change) UndoPending(vm string) (dropped []string) {
	waiting := c.list(pending, vm)
	for _, key := range sortKeys(waiting) {
		c.drop(pending, vm, key)
		dropped = append(dropped, key+"="+waiting[key])
	}
	return dropped
}

// NoteUndone records what was undone and why, for the status on each host. "" removes the note.
func (c *Change) NoteUndone(vm, text string) {
	c.write(joinPath(undone, vm, ""), text, text == "")
}

// ListUndone returns the notes of NoteUndone, by VM.
func (d Description) ListUndone() map[string]string {
	all := map[string]string{}
	for path, e := range d {
		if vm, is := strings.CutPrefix(path, undone+"/"); is && !e.Gone {
			all[strings.TrimSuffix(vm, "/")] = e.Value
		}
	}
	return all
}

// HasSetting reports whether the site decides a key, now or from the VM's next start on.
func (d Description) HasSetting(vm, key string) bool {
	_, is := d.listTargets(vm)[key]
	return is
}

// isUndo reports whether a key's setting was made by an undo. An edit that corrects the wrong value
// in the file is then no conflict.
func (d Description) isUndo(vm, key string) bool {
	_, waits := d.get(pending, vm, key)
	e, is := d.get(active, vm, key)
	return is && !waits && e.By == UndoAuthor
}

// UndoCard takes away an added network card with which the VM has not started.
func (c *Change) UndoCard(vm, tapKey string) { c.dropItem(active, vm, tapKey) }
