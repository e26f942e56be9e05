package qemucheck

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"colod/coordinator/host/platform"
	"colod/coordinator/witness/registry"
	"colod/internal/fallback"
	"colod/internal/util/bounded"
	"colod/internal/util/coarse"
	"colod/qmp"
)

// This file warns, while a VM still has its secondary, that a newly installed QEMU cannot take the
// running VM. Every new secondary runs in the installed QEMU, so such a VM needs a shutdown. The
// warning is a fallback: an entry in the status that lasts as long as its cause (package fallback).

// upgradePoll is short, because an administrator asks right after the installation.
const upgradePoll = time.Second

// wideQueue is the size that QEMU 10.0.13 gives every virtio queue, whatever the device asks for
// (virtio_add_queue in hw/virtio/virtio.c). QEMU 11.1 has the usual sizes again, refuses to load a
// larger queue, and has no setting for those of a PCI device. An ordinary migration fails as well.
const wideQueue = 1024

// RunningQEMU is the QEMU in which the VM runs now.
type RunningQEMU interface {
	Version() qmp.Version
	Monitor() *qmp.Monitor // nil: it cannot be asked
}

// UpgradeWatch compares the QEMU of one running VM with the QEMU that is installed.
type UpgradeWatch struct {
	QEMU    RunningQEMU
	Machine string // the VM's machine type with its version; "" if it is not known
	Binary  string // vm.qemu
	Facts   func(ctx context.Context, binary string) registry.Node
}

// Run reports the fallback NeedsShutdown while it holds, until ctx ends.
func (w *UpgradeWatch) Run(ctx context.Context) {
	var installed registry.Node
	var stamp string
	for {
		if bounded.Sleep(ctx, coarse.Shorten(upgradePoll)) != nil {
			return
		}
		if now := stampProgram(w.Binary); now != stamp {
			stamp, installed = now, w.Facts(ctx, w.Binary)
		}
		// A reboot inside the VM sets its queues up again, so the answer can change.
		if cause, err := w.findObstacle(ctx, installed); cause != "" {
			fallback.NeedsShutdown.Report(ctx, cause)
		} else if err == nil {
			fallback.NeedsShutdown.Clear(ctx)
		}
	}
}

// stampProgram returns a text that changes when the program is replaced; "" while the program does
// not exist.
func stampProgram(binary string) string {
	path, err := exec.LookPath(binary)
	if err != nil {
		return ""
	}
	f, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprint(path, f.ModTime(), f.Size())
}

// findObstacle returns why the installed QEMU cannot take the VM; "" if no reason is known.
func (w *UpgradeWatch) findObstacle(ctx context.Context, installed registry.Node) (string, error) {
	var next qmp.Version
	if _, err := fmt.Sscanf(installed.QEMU, "%d.%d.%d", &next.Major, &next.Minor, &next.Micro); err != nil {
		return "", nil // a QEMU that does not run is reported when a VM is launched
	}
	running := w.QEMU.Version()
	switch {
	case next.String() == running.String():
	case next.Major < running.Major:
		return fmt.Sprintf("QEMU %s is older than the VM's QEMU %s", next, running), nil
	case w.Machine != "" && len(installed.Machines) > 0 && !slices.Contains(installed.Machines, w.Machine):
		return fmt.Sprintf("QEMU %s lacks the machine type %s, with which the VM runs in QEMU %s", next, w.Machine, running), nil
	case running.Less(11, 1, 0) && !next.Less(11, 1, 0) && w.QEMU.Monitor() != nil:
		if wide, err := hasWideQueue(ctx, w.QEMU.Monitor()); !wide {
			return "", err
		}
		return fmt.Sprintf("the VM has booted in QEMU %s, whose virtio queues are too large for QEMU %s", running, next), nil
	}
	return "", nil
}

// hasWideQueue reports whether a device has a queue of wideQueue entries. It asks for the last
// queue of a network card, which a user cannot size, and for the first one of other devices.
func hasWideQueue(ctx context.Context, mon *qmp.Monitor) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, platform.AskTimeout)
	defer cancel()
	var devices []struct{ Path, Name string }
	if err := mon.Run(ctx, "x-query-virtio", nil, &devices); err != nil {
		return false, err
	}
	for _, d := range devices {
		queue := 0
		if d.Name == "virtio-net" {
			queue = 2 // the control queue of a card with one pair of queues
		}
		var status struct {
			Size int `json:"vring-num"`
		}
		if err := mon.Run(ctx, "x-query-virtio-queue-status", map[string]any{"path": d.Path, "queue": queue}, &status); err != nil {
			return false, err
		}
		if status.Size >= wideQueue {
			return true, nil
		}
	}
	return false, nil
}
