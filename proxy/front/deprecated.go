// Package front is the former name of package seqadj.
//
// Deprecated: Use [seqadj].
package front

import (
	"colod/compare"
	"colod/internal/frame"
	"colod/proxy/seqadj"
)

// Table is the former name of [seqadj.Table].
//
// Deprecated: Use [seqadj.Table].
type Table = seqadj.Table

// ErrSaved is the former name of [seqadj.ErrSaved].
//
// Deprecated: Use [seqadj.ErrSaved].
var ErrSaved = seqadj.ErrSaved

// New returns an empty table.
//
// Deprecated: Use [seqadj.New].
func New() *Table { return seqadj.New() }

// Load parses a saved table.
//
// Deprecated: Use [seqadj.Load].
func Load(b []byte) ([]compare.Adjusted, error) { return seqadj.Load(b) }

// ToGuest returns the edit that translates a client's frame to the guest's numbers.
//
// Deprecated: Use [seqadj.ToGuest].
func ToGuest(seqOff, tsOff uint32) frame.Edit { return seqadj.ToGuest(seqOff, tsOff) }
