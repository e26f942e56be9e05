package driver

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"colod/internal/fallback"
	"colod/internal/sys/sandbox"
	"colod/qmp"
)

// This file reports fallbacks: the slower or weaker ways in which a VM runs because its QEMU
// lacks something. docs/reference/fallbacks.md lists them.

// reportQEMUFallbacks reports the fallbacks of a QEMU. They are shown until end is called.
func (d *Driver) reportQEMUFallbacks(h *qemuHandle) (end func()) {
	ctx, end := context.WithCancel(d.ctx)
	if h.Accel() == "tcg" {
		cause := "KVM did not work when it was started"
		if d.cfg.VM.Accel == "tcg" {
			cause = "vm.accel is tcg"
		}
		fallback.NoKVM.Report(ctx, cause)
	}
	// With this fallback, the first checkpoint of a new secondary takes as long as a copy of the
	// whole memory.
	if h.Accel() == "kvm" && !sandbox.MayFilter() {
		fallback.FullDirtyLog.Report(ctx, "colod cannot filter QEMU's system calls")
	}
	if h.processor.Counter {
		fallback.LateTimers.Report(ctx, "its timers run by the processor's time stamp counter, because its QEMU was started with that feature")
	}
	reportTraits(ctx, d.cfg, h)
	if h.confinedWhy != "" {
		fallback.NotConfined.Report(ctx, h.confinedWhy)
	}
	// OwnAgent says that colod makes the port of the guest agent, and vm.args does not.
	if d.cfg.VM.OwnAgent() && h.agent == nil {
		fallback.NoAgentPort.Report(ctx, "its QEMU has no port for the guest agent")
	}
	// From version 10 on, QEMU gives free memory back to the kernel after each checkpoint, and
	// takes it again page by page. jemalloc avoids that cost.
	if d.cfg.VM.Allocator == "auto" && !h.Version().Less(10, 0, 0) && lacksJemalloc(h.PID()) {
		cause := "it was started without it"
		if qmp.Jemalloc() == "" {
			cause = "it is not installed"
		}
		fallback.NoJemalloc.Report(ctx, cause)
	}
	return end
}

// lacksJemalloc reports whether a process is known to run without the allocator jemalloc.
func lacksJemalloc(pid int) bool {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	return err == nil && len(maps) > 0 && !bytes.Contains(maps, []byte("/libjemalloc."))
}
