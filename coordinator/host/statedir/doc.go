// Package statedir reads and writes small files that a host keeps for itself and for each VM:
// whether the host is drained, the identity of its installation, the machine with which a VM last
// started, and the age of its newest backup. These are in state_dir. One more note, on an unloaded
// checkpoint, is in QEMU's run directory.
package statedir
