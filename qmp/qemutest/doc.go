// Package qemutest gives tests QEMU's programs and the files for them: an NBD server, stand-ins for
// other builds, and CD images.
package qemutest
