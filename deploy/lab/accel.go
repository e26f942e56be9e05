package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"colod/deploy/lab/workload/image"
	"colod/internal/sys/kvmprobe"
	"colod/internal/sys/procstat"
	"colod/qmp"
)

// This file chooses QEMU's accelerator for a lab: KVM where it works, and otherwise TCG, which is
// QEMU's emulator.

// accelVerdict is the result of one attempt to start a kernel under KVM. It is cached until this
// machine reboots, which changes the boot ID in Boot.
type accelVerdict struct {
	Boot  string `json:"boot"`
	Accel string `json:"accel"`
	Why   string `json:"why"`
}

// readAccel returns "kvm", "tcg" or "auto". With COLOD_ACCEL, make chooses for all labs that leave
// it open.
func readAccel(asked string) (string, error) {
	if asked == "" || asked == "auto" {
		asked = cmp.Or(os.Getenv("COLOD_ACCEL"), "auto")
	}
	switch asked = strings.ToLower(asked); asked {
	case "kvm":
		if err := kvmprobe.Check(); err != nil {
			return "", fmt.Errorf("KVM was asked for, but runs no VM here: %w. Emulate with --accel tcg, or %s", err, kvmprobe.Cure)
		}
	case "tcg", "auto":
	default:
		return "", fmt.Errorf("accelerator %q: want kvm, tcg or auto", asked)
	}
	return asked, nil
}

// chooseAccel takes what was asked for, and tries KVM first unless that is tcg. If KVM was asked
// for, a failed try is only a warning: on a host that is itself emulated, it fails for lack of
// time.
func chooseAccel(ctx context.Context, asked, qemu string, img *image.Image, progress func(string)) (accelVerdict, error) {
	if asked != "tcg" {
		found, err := detectAccel(ctx, qemu, img, progress)
		if err != nil || asked == "auto" {
			return found, err
		}
		if found.Accel != "kvm" {
			progress("the VM may never start, because KVM has failed its test (" + found.Why + "); --accel tcg emulates")
		}
	}
	return accelVerdict{Accel: asked, Why: "asked for"}, nil
}

// detectAccel finds out whether VMs can run under KVM here, by letting a VM print its first line: a
// /dev/kvm that opens says little, since on a host that is itself a VM, KVM may never get Linux
// started.
func detectAccel(ctx context.Context, qemu string, img *image.Image, progress func(string)) (accelVerdict, error) {
	boot, _ := procstat.Boot()
	v := accelVerdict{Boot: boot, Accel: "tcg"}
	dir, err := image.CacheDir()
	if err != nil {
		return v, err
	}
	cached := filepath.Join(dir, "accel.json")
	if data, err := os.ReadFile(cached); err == nil {
		var old accelVerdict
		if json.Unmarshal(data, &old) == nil && old.Boot == v.Boot && v.Boot != "" {
			return old, nil
		}
	}
	if err := kvmprobe.Check(); err != nil {
		v.Why = err.Error()
	} else {
		progress("finding out whether KVM works here")
		if err := qmp.CheckKVM(ctx, qemu, img.Kernel); err != nil {
			v.Why = err.Error()
		} else {
			v.Accel, v.Why = "kvm", "a kernel started under KVM"
		}
	}
	if ctx.Err() != nil {
		return v, ctx.Err()
	}
	if data, err := json.Marshal(v); err == nil {
		// A verdict that cannot be kept is found again the next time.
		_ = os.WriteFile(cached, data, 0o644)
	}
	return v, nil
}
