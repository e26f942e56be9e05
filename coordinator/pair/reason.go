package pair

import "strings"

// This file has the texts that colod recognises in a reason: in the ownership record, in the
// witness's registry, or in what another host sends. So none of the texts may change. Other code
// decides by a Cause (cause.go).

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

// ExplainDrained returns the refusal of a request that needs a drained host.
func ExplainDrained(host string) string {
	return "host " + host + " is drained; run colod host resume there"
}
