package pair

import (
	"strings"

	"colod/internal/hardware"
)

// This file has the texts that colod recognises in a reason: in the ownership record, in the
// witness's registry, or in what another host sends. So none of the texts may change. Only this
// file reads them, and other code decides by what it returns, such as a Cause (cause.go).

// Parts of the reason of a VM's state.
const (
	// NoKVM is in the reason of a VM that will not be protected, however long one waits.
	NoKVM = "without KVM"
	// CannotStart begins the reason of a VM whose QEMU did not start.
	CannotStart = "the VM cannot be started"
	// NotProtected begins most reasons of a VM that has no secondary.
	NotProtected = "not protected: "
	// ResultUnknown ends the answer to a request that was passed on to a host whose driver then
	// ended.
	ResultUnknown = "the result of the request is not known"
	// CannotKeep is in the refusal of a host that may neither overwrite an image nor can keep it.
	CannotKeep = "an image has to be kept, and cannot be"
	// cannotSetAside is in the refusal of a host that cannot move an image out of the way. It is
	// the text of disk.ErrCannotKeep.
	cannotSetAside = "it may hold something that exists nowhere else, and the VM's disk would be copied over it"
	// hostIsDrained ends the reason of a VM's state on a drained host.
	hostIsDrained = "this host is drained, and colod host resume ends that"
)

// Parts of the reason of a stopped VM that colod had to kill. The ownership record stores them.
const (
	KilledLate    = "it did not shut down in time"
	KilledCrashed = "it had crashed and could not shut down"
)

// FindKill returns why colod had to kill the VM that is stopped for this reason, or "".
func FindKill(reason string) string {
	for _, why := range []string{KilledLate, KilledCrashed} {
		if strings.Contains(reason, "; "+why) {
			return why
		}
	}
	return ""
}

// FindStatusCause returns the cause of a VM's state on a host. The witness's registry has a state
// and its reason without the cause, so the reason's words decide there.
func FindStatusCause(state, reason string, cause Cause) Cause {
	switch {
	case cause != "":
		return cause
	case state == Promoting.String() && strings.Contains(reason, CannotStart):
		return CauseStartFailed
	case strings.Contains(reason, CannotKeep):
		return CauseMustKeepImage
	}
	return CauseOther
}

// FindCause returns the cause of a refusal. The words of its reason count only if it has no cause.
func (m Refused) FindCause(string) Cause {
	switch {
	case m.Cause != "":
		return m.Cause
	case strings.Contains(m.Reason, CannotKeep):
		return CauseMustKeepImage
	case strings.Contains(m.Reason, cannotSetAside):
		return CauseCannotSetAside
	}
	return CauseOther
}

// CutNotProtected returns why a VM has no secondary, and whether the reason of its state says so.
// Any other reason is returned whole.
func CutNotProtected(reason string) (why string, found bool) {
	return strings.CutPrefix(reason, NotProtected)
}

// TrimCannotStart returns why QEMU did not start, for a reason whose cause is a start failure.
func TrimCannotStart(reason string) string { return strings.TrimPrefix(reason, CannotStart+": ") }

// Obstacle is a property of the hosts that keeps a VM unprotected, however long one waits. Hosts
// send no Cause for it, so only the reason names it.
type Obstacle uint8

// The obstacles.
const (
	NoObstacle       Obstacle = iota
	ObstacleFeatures          // the other host's processor lacks a feature that the VM uses
	ObstacleVendor            // the hosts' processors are of different vendors
	ObstacleNoKVM             // the VM runs without KVM
)

// FindObstacle returns the obstacle that the reason of a VM's state names.
func FindObstacle(reason string) Obstacle {
	switch {
	case strings.Contains(reason, hardware.LacksFeatures):
		return ObstacleFeatures
	case strings.Contains(reason, hardware.VendorRisk):
		return ObstacleVendor
	case strings.Contains(reason, NoKVM):
		return ObstacleNoKVM
	}
	return NoObstacle
}

// ExplainDrained returns the refusal of a request that needs a drained host.
func ExplainDrained(host string) string {
	return "host " + host + " is drained; run colod host resume there"
}
