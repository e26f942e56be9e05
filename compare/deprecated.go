package compare

// Front is the former name of [Adjusted].
//
// Deprecated: Use [Adjusted].
type Front = Adjusted

// Tap is the former name of [Observer].
//
// Deprecated: Use [Observer].
type Tap = Observer

// Tapped is the former name of [Observed].
//
// Deprecated: Use [Observed].
type Tapped = Observed

// NewTapped returns an engine that an observer can follow.
//
// Deprecated: Use [NewObserved].
func NewTapped(cfg Config) *Tapped { return NewObserved(cfg) }

// SetTap replaces the observer and returns the previous one.
//
// Deprecated: Use [Observed.SetObserver].
func (o *Observed) SetTap(tap Tap) Tap { return o.SetObserver(tap) }
