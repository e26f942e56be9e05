package qemucheck

import (
	"context"
	"slices"
	"strings"
	"time"

	"colod/coordinator/host/platform"
	"colod/internal/util/bounded"
	"colod/internal/util/coarse"
)

// This file finds the virtio devices of a secondary that QEMU has flagged as broken. A repair is a
// reset of the secondary right before it loads the next checkpoint (devices.go).

const (
	devicePoll = 2 * time.Second
	// patientLooks is for how many polls a repair may wait for its checkpoint.
	patientLooks = 3
)

// DeviceWatch polls a secondary for devices that QEMU has flagged as broken (see devices.go). After
// a takeover the VM could not use them, and could hang on them.
type DeviceWatch struct {
	QEMU   platform.Devices
	Copied func() bool // reports whether the QEMU is a secondary
	// Resetter makes the repair. Repairing is called when a repair begins, and must ask for a
	// checkpoint.
	Resetter  *DeviceResetter
	Repairing func(reason string)
	// Broken is called once for a device that stays broken. The secondary has to be replaced.
	Broken func(reason string)

	looked bool
	// accepted are the broken devices that need no action: those that have been reported, and those
	// that were broken at the first poll, and so are broken on the primary too.
	accepted []string
	repairs  int // polls since the current repair began; 0: there is none
}

// Run watches until ctx ends.
func (w *DeviceWatch) Run(ctx context.Context) {
	for {
		if bounded.Sleep(ctx, coarse.Shorten(devicePoll)) != nil {
			return
		}
		if !w.Copied() {
			continue
		}
		ask, cancel := context.WithTimeout(ctx, platform.AskTimeout)
		broken, err := w.QEMU.BrokenDevices(ask)
		cancel()
		if err == nil { // the supervision deals with a QEMU that does not answer
			w.judgeDevices(broken)
		}
	}
}

// judgeDevices takes the devices that are broken now, and repairs or reports the new ones.
func (w *DeviceWatch) judgeDevices(broken []string) {
	if !w.looked {
		w.looked, w.accepted = true, broken
		return
	}
	fresh := slices.DeleteFunc(broken, func(name string) bool { return slices.Contains(w.accepted, name) })
	if len(fresh) == 0 {
		w.repairs = 0
		return
	}
	reason := "QEMU no longer serves a device of the secondary: " + strings.Join(fresh, ", ")
	switch {
	case w.repairs == 0:
		w.repairs = 1
		w.Resetter.RequestReset()
		w.Repairing(reason)
	case w.repairs < patientLooks && w.Resetter.ResetPending():
		w.repairs++
	default:
		w.repairs, w.accepted = 0, append(w.accepted, fresh...)
		w.Broken(reason)
	}
}
