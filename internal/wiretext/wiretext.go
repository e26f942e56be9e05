// Package wiretext has the English texts that are formats, because colod recognises them in stored
// data, in the witness's registry, or in what another host sends or prints. So none of the texts
// may change. New code decides by a type, a sentinel error or a code, such as pair.Cause.
package wiretext

import "strings"

// Parts of a pair's reason in the status.
const (
	// NoKVM is in the reason of a guest that will not be protected, however long one waits.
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
	// CannotSetAside is in the refusal of a host that cannot move an image out of the way. It is
	// the text of disk.ErrCannotKeep.
	CannotSetAside = "it may hold something that exists nowhere else, and the VM's disk would be copied over it"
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

// CodeOnStdin is in the help of colod setup. A host of e72ed8ef looks for it over ssh, and would
// otherwise pass the code as an argument.
const CodeOnStdin = "- in place of CODE"

// Parts of the detail of a divergence, which reports store on disk. Package compare writes them.
const (
	// NotOpened is in the detail if only the primary has opened a connection.
	NotOpened = "does not open the connection"
	// HeaderDiffers begins the detail if two datagrams differ in their IP header.
	HeaderDiffers = "TTL, TOS"
	// EnvelopeDiffers begins the detail if two frames differ in another field of their headers.
	EnvelopeDiffers = "the headers differ: "
	// Multipath is the detail if a connection's output waits because it uses Multipath TCP.
	Multipath = "the connection uses Multipath TCP, so its output waits for checkpoints"
)

// FormatUnknownRoute returns the API's error for a route that it does not have.
func FormatUnknownRoute(method, path string) string { return "there is no " + method + " " + path }

// LaterDiffers is the detail of a divergence whose next segments differ as well.
const LaterDiffers = "later segments differ too"

// TooSlow is in the reason for giving up a host that answers, but holds the VM back.
const TooSlow = "is too slow"

// ExplainChoice follows the news that the disks of a VM's two hosts differ.
func ExplainChoice(vm string) string {
	return "colod cannot tell which are damaged, and keeps both. colod disk repair " + vm + " chooses the primary's, and colod migrate " + vm + " --force the secondary's"
}
