package storage

import (
	"colod/coordinator/statefile"
	"colod/qmp/disk"
)

// NoteDiskCount records that a guest has only its first n disks so far. Those behind them then count
// as new, and may be empty, also if the guest had no disk before, or once had others in their places.
// l are its disks with the new ones.
func (r *Requests) NoteDiskCount(l *disk.Layout, n int) error {
	path := (&Disks{layout: l}).imageFilesPath() // r has no Disks if the guest has none
	var note imageFiles
	if err := statefile.Read(path, imageFilesKind, &note); n > 0 && (err != nil || len(note.Files) <= n) {
		return nil
	}
	note.Files = append([]imageFile{}, note.Files[:n]...)
	return statefile.Write(path, imageFilesKind, note)
}
