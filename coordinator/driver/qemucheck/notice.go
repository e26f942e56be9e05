package qemucheck

import (
	"encoding/json"
	"fmt"

	"colod/coordinator/health/timeline"
	"colod/internal/util/lazyre"
)

// This file defines the message in which a VM's two drivers inform each other about their QEMUs.
// The pair machine does not see it, and losing one costs no safety. A session is the time in which
// one primary and one secondary belong together. The timeline is the list that colod events shows.

// NoticeKind is the message's name on the wire.
const NoticeKind = "qemu-notice"

// Notice is a message about the sender's QEMU in one session.
type Notice struct {
	Session string `json:"session"`
	// QEMU comes from the secondary: the version that it was launched with.
	QEMU     string `json:"qemu,omitempty"`
	Rebooted bool   `json:"rebooted,omitempty"` // from the primary: the VM was reset just now
	// Cause is why the sender gives its copy of the VM up. It is for the timeline.
	Cause timeline.Cause `json:"cause,omitempty"`
}

var versionForm = lazyre.New(`^([0-9]{1,4}\.[0-9]{1,4}\.[0-9]{1,4})?$`)

// DecodeNotice reads a notice of the other host.
func DecodeNotice(body []byte) (Notice, error) {
	var n Notice
	if err := json.Unmarshal(body, &n); err != nil {
		return Notice{}, fmt.Errorf("read a notice: %w", err)
	}
	if !versionForm().MatchString(n.QEMU) {
		return Notice{}, fmt.Errorf("read a notice: %.20q is no version of QEMU", n.QEMU)
	}
	return n, nil
}
