package api

import (
	"time"
)

// A checkpoint's time is divided into five phases that follow each other: buffer, request,
// transfer, load and release. The VM's "state" is the memory and device data that the checkpoint
// sends. A VM "runs ahead" if it resumes before the secondary has loaded that state.

// CheckpointRecord is one checkpoint that this host took as the primary. Times are in milliseconds.
type CheckpointRecord struct {
	N       uint64    `json:"n"`       // number of the checkpoint since colod started
	Time    time.Time `json:"time"`    // when the checkpoint was requested
	Reasons []string  `json:"reasons"` // all reasons for which it was requested

	// How long the oldest output had waited before the request.
	BufferMS  float64 `json:"buffer_ms"`
	RequestMS float64 `json:"request_ms"` // time from the request until the VM is paused
	// Time from the pause until the secondary's host has all of the VM's state.
	TransferMS float64 `json:"transfer_ms"`
	// Time from the end of the transfer until the VM resumes; 0 if it has resumed already.
	LoadMS float64 `json:"load_ms"`
	// Time from the end of the load phase until the waiting output is sent.
	ReleaseMS float64 `json:"release_ms"`
	// How long the VM was paused: transfer_ms plus load_ms, unless it ran ahead (see ahead_ms).
	StopMS float64 `json:"stop_ms"`
	// Sum of the five phases from buffer_ms to release_ms: how long output waited that was already
	// held at the request.
	DelayMS   float64 `json:"delay_ms"`
	LongestMS float64 `json:"longest_ms"` // the longest wait of any frame; 0 if no frame waited
	// How long the VM ran before the secondary had loaded the state; its new output and its disk
	// writes waited meanwhile.
	AheadMS float64 `json:"ahead_ms,omitempty"`

	Frames uint64 `json:"frames"` // frames of the VM's output that the checkpoint released
	Output uint64 `json:"output"` // size of these frames, in bytes
	Bytes  uint64 `json:"bytes"`  // bytes of the VM's state that were sent
	// Bytes that the state took on the network between the hosts; absent unless state.differences
	// is set.
	WireBytes uint64 `json:"wire_bytes,omitempty"`
	// Bytes of the state that were not sent, because the secondary had the same pages already.
	EqualBytes uint64 `json:"equal_bytes,omitempty"`
	// Number of pages in the state that hold only zeros. Each is only nine bytes of the state, but
	// takes time. If state.encryption is plain, these pages may not be counted.
	ZeroPages uint64 `json:"zero_pages,omitempty"`
	// The VM changed its memory so fast that checkpoint.max_pause decided the interval since the
	// previous checkpoint.
	Slowed bool `json:"slowed,omitempty"`
	// The interval since the previous checkpoint was longer than checkpoint.max_pause required,
	// because of checkpoint.max_slowdown_percent.
	Relaxed bool `json:"relaxed,omitempty"`
}
