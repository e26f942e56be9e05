package metrics

import (
	"colod/coordinator/api"
	"colod/coordinator/tally"
)

// Point is the former name of [api.Point].
//
// Deprecated: Use [api.Point].
type Point = api.Point

// Released is the former name of [api.Released].
//
// Deprecated: Use [api.Released].
type Released = api.Released

// Tolerance is the former name of [api.ToleranceUses].
//
// Deprecated: Use [api.ToleranceUses].
type Tolerance = api.ToleranceUses

// Phases is the former name of [tally.Phases].
//
// Deprecated: Use [tally.Phases].
const Phases = tally.Phases

// PhaseNames is the former name of [tally.PhaseNames].
//
// Deprecated: Use [tally.PhaseNames].
var PhaseNames = tally.PhaseNames
