package api

// MemoryStatus is how the guest's memory gets to the other node for the first time, and what that
// costs the guest.
type MemoryStatus struct {
	Copying *MemoryCopy   `json:"copying,omitempty"` // under way on the speaker's node
	Copied  *MemoryCopied `json:"copied,omitempty"`  // the last copy from this node to another one, since colod started
}

// MemoryCopy is how far the copy is.
type MemoryCopy struct {
	Done  int64 `json:"done"`  // bytes that the other node has; fewer again when the guest changes them
	Total int64 `json:"total"` // bytes
	Pace        // the time is absent while the guest changes memory as fast as it is sent

	Changes int64 `json:"changes,omitempty"` // bytes per second that the guest changes
	// Slowed is the share of its processor time that is taken from the guest until the copy ends:
	// it changes memory faster than the network carries it.
	Slowed int `json:"slowed_percent,omitempty"`
}

// MemoryCopied is what it took to copy the memory.
type MemoryCopied struct {
	Bytes uint64 `json:"bytes"`     // sent
	Took  int64  `json:"took_ms"`   // milliseconds
	Lost  int64  `json:"slowed_ms"` // milliseconds of processor time that were taken from the guest, of each of its processors
}
