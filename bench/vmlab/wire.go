package vmlab

import (
	"colod/bench/rig"
	"colod/internal/lab"
)

// SlowWire lets the wire between the nodes carry no more than rate, as tc has it, until the
// scenario ends.
func SlowWire(t *rig.TB, l *lab.Lab, rate string) {
	undo, err := l.SlowWire(t.Context(), rate)
	t.Must(err)
	t.Cleanup(undo)
}
