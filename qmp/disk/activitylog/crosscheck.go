package activitylog

// This file describes the comparison that proves by their content that images may be overwritten.
// The host that has the images sets the terms, and the source of the copy carries the comparison
// out. The source is the host whose images are to replace them. A session is one period of
// protection with one secondary.

// Excuse says where an image may differ from its source.
type Excuse string

const (
	// Nowhere lets only an equal image pass.
	Nowhere Excuse = "nowhere"
	// Written is what the source's QEMU has written since its last session or its start.
	Written Excuse = "written"
	// Logged is what Written is, and also the regions in the activity log of that session.
	Logged Excuse = "logged"
)

// Terms have the excuse for each disk that needs a crosscheck.
type Terms map[int]Excuse

// Crosscheck is the source's task.
type Crosscheck struct {
	Terms Terms
	// Logs are the activity logs of both hosts. A log of another session excuses nothing.
	Logs [][]byte
	// Passed is called before the first write to the other host's images.
	Passed func() error
}
