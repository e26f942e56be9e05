package wiretext

import "time"

// The steps of a full trial, which colod trial asks of the host of the primary.
const (
	TrialProtect = "protect"
	TrialMove    = "move"
	TrialSilence = "silence"
)

// LongestTrialSilence ends before the silent host's own colod would give its frozen QEMU up.
const LongestTrialSilence = 2 * time.Second

// TrialMemory is the memory of a trial's VM in bytes, without any extra memory that is requested.
const TrialMemory = 256 << 20
