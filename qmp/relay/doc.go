// Package relay carries QEMU's COLO state stream between the two hosts of a VM: a unix socket to
// QEMU on each, one TCP connection between them. QEMU's own TCP channel costs 45 to 90 ms per
// checkpoint more, as it writes in small pieces and leaves Nagle's algorithm on; the relay also
// counts, reports the phases of each checkpoint, lets the caller encrypt, and is the fence:
// [Relay.Cut] frees a QEMU that waits for a peer that froze.
//
// The relay reads the back channel, which is a few bytes per checkpoint. It does not look into the
// forward stream (the VM's memory; the kernel moves it with splice where both ends are plain
// sockets), unless it is told to send only what changes in the VM's pages ([Options].Pages): then
// both relays remember the pages, and QEMU sees the same bytes anyway. The primary's relay measures
// whether that makes checkpoints shorter, and sends the stream as it is while it does not.
//
// With [Options].Key, the relays also exchange digests of new pages, and the secondary's relay
// takes the pages that the secondary has already from the secondary's own memory. With
// [Options].CopyMemory, it leaves untouched memory out of the first copy. With [Options].QEMUMajor,
// it translates the beginning of an older QEMU's stream for QEMU 11.
//
// With [Options].Lead, the primary's relay answers QEMU itself, and sends the state while the VM
// runs.
//
// Beyond the first MiB of a checkpoint, further goroutines share the work. A smaller checkpoint
// waits for no other goroutine.
//
// The invariants it keeps: it never delays a byte that QEMU waits for because of a byte that has
// not been read yet, except for at most roundPatience in a round, and once Cut has returned, every
// descriptor of it is closed.
package relay
