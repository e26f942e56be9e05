// Package qemucheck finds out whether the two QEMUs of a VM still fit each other: their versions, a
// newly installed QEMU, and the state of their virtio devices.
package qemucheck
