package differ

// Package qmp/relay/differ has released these names, which served to send pages ahead.

// Memory is a block of the guest's memory, which is never read.
type Memory struct{}

// Watch does nothing.
func (e *Encoder) Watch() {}

// Watching reports false.
func (e *Encoder) Watching() bool { return false }

// Ahead appends nothing, and has looked at no page.
func (e *Encoder) Ahead(dst []byte, _ *Memory, _ int) (block []byte, looked int) { return dst, 0 }

// LeaveToRounds does nothing.
func (o *Offerer) LeaveToRounds(bool) {}
