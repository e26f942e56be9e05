package session

import (
	"testing"

	"colod/qmp"
	"colod/qmp/disk"
)

// TestFurther: a copy comes further with each part of a disk, and with memory that the other host
// has not had yet.
func TestFurther(t *testing.T) {
	var r reached
	for i, c := range []struct {
		disk   *disk.Progress
		memory *qmp.FirstCopy
		want   bool
	}{
		{nil, nil, false},
		{&disk.Progress{Done: 5, Total: 10, Compared: true}, nil, true},
		{&disk.Progress{Done: 5, Total: 10, Compared: true}, nil, false},
		{&disk.Progress{Done: 5, Total: 10}, nil, true},
		{&disk.Progress{Done: 5, Total: 20}, nil, false},
		{&disk.Progress{Done: 1, Total: 20, Disk: 1}, nil, true},
		{nil, &qmp.FirstCopy{}, false},
		{nil, &qmp.FirstCopy{Total: 100, Left: 60}, true},
		{nil, &qmp.FirstCopy{Total: 100, Left: 70, Sent: 50}, false},
		{nil, &qmp.FirstCopy{Total: 100, Left: 60, Sent: 70}, false},
		{nil, &qmp.FirstCopy{Total: 100, Left: 59, Sent: 90}, true},
	} {
		if got := r.further(c.disk, c.memory); got != c.want {
			t.Errorf("look %d: %t, want %t", i, got, c.want)
		}
	}
}
