package api

import (
	"time"
)

// CheckpointRecord is one checkpoint that was taken here as speaker. Times are in milliseconds.
type CheckpointRecord struct {
	N       uint64    `json:"n"`       // number within this run of colod
	Time    time.Time `json:"time"`    // of the request
	Reasons []string  `json:"reasons"` // all that asked for it

	BufferMS   float64 `json:"buffer_ms"`   // wait of the oldest output before the request
	RequestMS  float64 `json:"request_ms"`  // from the request until the guest stands still
	TransferMS float64 `json:"transfer_ms"` // from there until the other side has all of the state
	LoadMS     float64 `json:"load_ms"`     // from there until the guest runs again; 0 if it runs already
	ReleaseMS  float64 `json:"release_ms"`  // from there until the output is sent
	StopMS     float64 `json:"stop_ms"`     // the guest stood still: transfer and load, unless it ran ahead
	DelayMS    float64 `json:"delay_ms"`    // all five: the wait of output that was there at the request
	LongestMS  float64 `json:"longest_ms"`  // wait of the frame that waited longest; 0: no frame waited
	// AheadMS is for how long the guest ran before the secondary had loaded the state. Its new
	// output and its disk writes waited meanwhile.
	AheadMS float64 `json:"ahead_ms,omitempty"`

	Frames uint64 `json:"frames"` // of the guest, that it let out
	Output uint64 `json:"output"` // bytes, of the same
	Bytes  uint64 `json:"bytes"`  // state sent
	// WireBytes is what that took between the nodes, where state.differences is set; else it is
	// absent.
	WireBytes uint64 `json:"wire_bytes,omitempty"`
	// EqualBytes is the part of the state that was not sent, because the secondary's guest had the
	// same pages already.
	EqualBytes uint64 `json:"equal_bytes,omitempty"`
	// ZeroPages is the number of its pages that hold zeros. Each is only nine bytes of the state,
	// but takes time. With state.encryption plain they may not be counted.
	ZeroPages uint64 `json:"zero_pages,omitempty"`
	// Slowed says that the guest changed memory so fast that checkpoint.max_pause decided the time
	// since the checkpoint before.
	Slowed bool `json:"slowed,omitempty"`
	// Relaxed says that this time was longer than checkpoint.max_pause asked for, because of
	// checkpoint.max_slowdown_percent.
	Relaxed bool `json:"relaxed,omitempty"`
}
