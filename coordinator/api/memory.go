package api

// MemoryStatus describes the first copy of a VM's memory to the other host, and how much that copy
// slows the VM.
type MemoryStatus struct {
	// Copy of the memory that is under way on the primary's host.
	Copying *MemoryCopy `json:"copying,omitempty"`
	// The last copy of the memory from this host to another host, since colod started.
	Copied *MemoryCopied `json:"copied,omitempty"`
}

// MemoryCopy is the progress of copying a VM's memory. The remaining time (left_s) is absent while
// the VM changes its memory as fast as the memory is sent.
type MemoryCopy struct {
	// Bytes that the other host has; the number falls when the VM changes them again.
	Done  int64 `json:"done"`
	Total int64 `json:"total"` // bytes
	Pace

	Changes int64 `json:"changes,omitempty"` // bytes per second that the VM changes
	// Share of the VM's processor time that is withheld until the copy ends, because the VM changes
	// its memory faster than the network carries it.
	Slowed int `json:"slowed_percent,omitempty"`
}

// MemoryCopied describes a completed copy of a VM's memory.
type MemoryCopied struct {
	Bytes uint64 `json:"bytes"`   // bytes sent
	Took  int64  `json:"took_ms"` // milliseconds
	// Milliseconds of processor time that were withheld from each of the VM's processors.
	Lost int64 `json:"slowed_ms"`
}
