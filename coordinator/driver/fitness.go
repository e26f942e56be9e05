package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/internal/fallback"
	"colod/internal/hardware"
	"colod/qmp"
)

// This file checks that a host can really run a VM's secondary: its processor must have the VM's
// features, and its bridges the VM's MTU. It also makes a secondary the first process to be killed
// if its host runs out of memory.
//
// A session (type protection) is the time in which one primary and one secondary belong together
// (sessions.go). Its field asked is the primary's request for this secondary, which describes the
// VM. Traits are the details of the virtual hardware that were chosen at the VM's boot (traits.go).

// describeCPU returns the processor model for a secondary: that of the primary, without the
// features that the primary lacks.
func describeCPU(p qmp.Processor) string {
	if p.CPU == "" || p.Lacks == "" {
		return p.CPU
	}
	return p.CPU + ",-" + strings.ReplaceAll(p.Lacks, ", ", ",-")
}

// checkProcessor returns why a new secondary's processor could not continue the primary's work, or
// "" if it could. QEMU itself only warns of missing features, and leaves them out.
func checkProcessor(own qmp.Processor, s *protection) string {
	needed := slices.DeleteFunc(strings.Split(own.Lacks, ", "), func(flag string) bool { return !hardware.IsNeeded(flag, own.HasTSX) })
	if own.Lacks = strings.Join(needed, ", "); own.Lacks != "" && s.asked.CPU != "" {
		return hardware.LacksFeatures + own.Lacks + ", which the VM uses; give vm.cpu a model that all hosts have"
	}
	if hardware.VendorsDiffer(own.Vendor, s.asked.Vendor) {
		fallback.TwoVendors.Report(s.Ctx, fmt.Sprintf("the primary has %s, and the secondary %s", s.asked.Vendor, own.Vendor))
	}
	return ""
}

// checkVendor returns an error if this host may not become the secondary of the VM that asked
// describes, because its processor is of the other vendor. The administrator accepts that risk by
// naming a vendor in vm.cpu. A host that has run the VM before is accepted too, because a refusal
// would take the protection from a VM in service. checkProcessor reports such a host.
func (d *Driver) checkVendor(asked *pair.Prepare, cpuInfo []byte) error {
	model, _ := platform.CPUInfo(cpuInfo)
	isAtRisk := asked.Accel == qmp.KVM.String() && hardware.VendorsDiffer(model, asked.Vendor)
	if !isAtRisk || strings.Contains(asked.CPU, ",vendor=") || statedir.ReadWorking(d.stateDir, d.cfg.Name).Values != nil {
		return nil
	}
	return errors.New(hardware.VendorRisk + "; " + hardware.VendorCure)
}

// listMTUs returns, for each network card of a primary, the MTU that another host's bridge needs.
func listMTUs(cfg *config.Pair, t hardware.Traits) (all []int) {
	for _, card := range cfg.Cards() {
		all = append(all, cmp.Or(int(t.MTUs[card.HardwareAddr().String()]), min(machine.FindMTU(card), hardware.UsualMTU)))
	}
	return all
}

// checkMTU returns an error if this host's bridge for card i would drop large frames of the VM. A
// secondary needs the MTU that the primary's host has sent. Even a guest that was told no MTU may
// have been given the right one by hand.
func (d *Driver) checkMTU(i int) error {
	card, h := d.cfg.Cards()[i], d.qemu.Load()
	need := int(readTraits(h).MTUs[card.HardwareAddr().String()])
	// This host runs the secondary, and the primary's host has sent an MTU for this card.
	if s := d.Sessions.shared.Load(); h != nil && s != nil && !d.speaking.Load() && i < len(s.asked.MTUs) {
		need = s.asked.MTUs[i]
	}
	if have := machine.FindMTU(card); have < need {
		return fmt.Errorf("its MTU on %s is %d, and the VM uses %d: raise it, or lower network.mtu and run colod reboot", card.Bridge, have, need)
	}
	return nil
}

// offerToOOMKiller makes a host without memory kill this secondary before a VM that has no other
// copy. The preference ends with the session, because the secondary may then be the only copy
// itself.
func (d *Driver) offerToOOMKiller(h *qemuHandle, s *protection) {
	markExpendable(s.Ctx, h, true)
	context.AfterFunc(s.Ctx, func() { markExpendable(d.ctx, h, false) })
}

func markExpendable(ctx context.Context, h *qemuHandle, on bool) {
	if err := h.MarkExpendable(on); err != nil {
		fallback.OOMScore.Report(ctx, err.Error())
	}
}
