package compare

import "reflect"

// A layout is the set of fields that a snapshot, the saved state of an Engine (snapshot.go), has.
// Each layout has all fields of the one before. Recordings begin with a snapshot, so Restore reads
// every layout. Only the order of the fields, their kinds and two tags decide how a snapshot is
// read:
//
//	snapshot:"-"    no layout has the field, so it keeps the value that NewEngine gives it
//	since:"TAG"     only the layout with that tag, and the later ones, have the field
//
// To rename a field or a type, rename it, and run the command below. It notes the new names, by
// which the test notices a field that has moved.
//
//	go test ./compare -run TestLayouts -update
//
// To add a field, at any place of its struct:
//
//  1. Append a layout to the constants and to layouts, unless the newest one is not released yet.
//  2. Give the field that layout's tag. After an older snapshot the field has its value from
//     NewEngine, or zero. If the engine would then decide otherwise than the recorded one, extend
//     keepDecisions.
//  3. Run the command, and enter the shape that it prints in the test.
//
// Never remove or move a field, or change its kind or the length of its array. A field that the
// engine no longer needs keeps its place and its type, under the name _.
type layout int

const (
	layoutFirst     layout = iota // of a frame.Resets, it has only whether the client has reset
	layoutResets                  // adds the numbers that tell whether the VM accepts a reset
	layoutEvidence                // adds the evidence that ends a wait before the timeout
	layoutStall                   // adds that evidence counts only while the VM serves nobody
	layoutHoles                   // adds that a stream is also compared behind a hole
	layoutEnvelopes               // adds what lenient.go lists

	newestLayout = layout(len(layouts) - 1) // the one that Snapshot writes
)

// layouts has the name with which a snapshot of each layout begins, and the tag of the fields that
// the layout adds. A name is any number that no other layout has. It is stored, so it never
// changes.
var layouts = [...]struct {
	name uint64
	tag  string
}{
	layoutFirst:     {9041098958031234616, ""},
	layoutResets:    {15361297576275474242, "resets"},
	layoutEvidence:  {2189133757536322126, "evidence"},
	layoutStall:     {14861538578568813016, "stall"},
	layoutHoles:     {7824804380491975214, "holes"},
	layoutEnvelopes: {11650317894402763519, "envelopes"},
}

// findLayout returns the layout with the given name.
func findLayout(name uint64) (_ layout, isKnown bool) {
	for l := range layouts {
		if layouts[l].name == name {
			return layout(l), true
		}
	}
	return 0, false
}

// hasField reports whether a snapshot with this layout has a value for the field f.
func (l layout) hasField(f reflect.StructField) bool {
	if f.Tag.Get("snapshot") == "-" {
		return false
	}
	for _, later := range layouts[l+1:] {
		if f.Tag.Get("since") == later.tag {
			return false
		}
	}
	return true
}

// keepDecisions makes e, which was restored from a snapshot with this layout, decide as the engine
// that made the snapshot. The rest of a recording holds that engine's decisions.
func (l layout) keepDecisions(e *Engine) {
	if l < layoutEvidence {
		e.timerOnly, e.holdMax = true, 0
	}
	if l < layoutStall {
		e.hasty = true
	}
	if l < layoutHoles {
		e.inOrder = true
	}
	if l < layoutEnvelopes {
		e.lenient = true
	}
}
