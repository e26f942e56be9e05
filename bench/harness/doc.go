// Package harness has what several benchmarks share: the client whose waits they measure, the
// earlier release and QEMU's own COLO as peers, and the checks of their goals.
package harness
