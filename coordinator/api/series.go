package api

import "time"

// SeriesAnswer is a time series of a VM's recent activity.
type SeriesAnswer struct {
	Pair    string  `json:"pair"`     // name of the VM
	EveryMS int64   `json:"every_ms"` // time between two points
	Points  []Point `json:"points"`
}

// Point is a VM's activity in one interval of the series. Rates are per second.
type Point struct {
	ID    uint64    `json:"id"`   // grows by one from point to point
	Time  time.Time `json:"time"` // end of the interval
	State string    `json:"state"`
	Role  string    `json:"role"`

	Frames float64 `json:"frames"` // released frames of the VM's output, per second
	Bytes  float64 `json:"bytes"`  // released bytes of the VM's output, per second
	// Input frames passed to or received from the other host, per second.
	Mirrored float64 `json:"mirrored"`
	// Bytes per second that the data path received from the other host.
	LinkIn float64 `json:"link_in"`
	// Bytes per second that the data path sent to the other host.
	LinkOut   float64 `json:"link_out"`
	StateRate float64 `json:"state_bytes"` // bytes per second of the VM's state in checkpoints

	// Median wait, for any reason, of the frames released in the interval, in microseconds; 0 if
	// there were no frames.
	DelayP50 float64 `json:"delay_p50_us"`
	// 99th percentile of the wait that delay_p50_us describes.
	DelayP99 float64 `json:"delay_p99_us"`
	// Median time that frames waited until the other copy had sent the same, in microseconds.
	HoldP50 float64 `json:"hold_p50_us"`
	HoldP99 float64 `json:"hold_p99_us"` // 99th percentile of the wait that hold_p50_us describes
	// Median pause of the VM in the interval's checkpoints, in milliseconds; 0 if there was no
	// checkpoint.
	StopP50 float64 `json:"stop_p50_ms"`
	// Longest pause of the VM in the interval's checkpoints, in milliseconds.
	StopMax float64 `json:"stop_max_ms"`

	Held        int    `json:"held"` // frames that were held at the end of the interval
	Checkpoints uint64 `json:"checkpoints"`
	Divergences uint64 `json:"divergences"`
	// Number of the interval's divergences, by reason.
	ByReason map[string]uint64 `json:"by_reason,omitempty"`
}
