package driver

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/internal/fallback"
	"colod/internal/hardware"
	"colod/qmp"
)

// This file decides whether a host can really carry a VM.

// describeCPU returns the model for a copy: without the features that the VM has not got.
func describeCPU(p qmp.Processor) string {
	if p.CPU == "" || p.Lacks == "" {
		return p.CPU
	}
	return p.CPU + ",-" + strings.ReplaceAll(p.Lacks, ", ", ",-")
}

// checkProcessor says why a new secondary cannot continue its primary; "" if it can. QEMU itself only
// warns, and leaves the features out. The model from an earlier release may name what both hosts lack.
func checkProcessor(own qmp.Processor, s *protection, network Network) string {
	if own.Lacks != "" && s.asked.CPU != "" && network.Offers(s.With, hardware.Offer) {
		return hardware.LacksFeatures + own.Lacks + ", which the VM uses; give vm.cpu a model that all hosts have"
	}
	if hardware.VendorsDiffer(own.Vendor, s.asked.Vendor) {
		fallback.TwoVendors.Report(s.Ctx, fmt.Sprintf("the primary has %s, and the secondary %s", s.asked.Vendor, own.Vendor))
	}
	return ""
}

// listMTUs returns what each card of a primary needs of another host's bridge.
func listMTUs(cfg *config.Pair, t hardware.Traits) (all []int) {
	for _, card := range cfg.Cards() {
		all = append(all, cmp.Or(int(t.MTUs[card.HardwareAddr().String()]), min(guest.FindMTU(card), hardware.UsualMTU)))
	}
	return all
}

// checkMTU says why the bridge of card i would drop large frames of the VM here. A primary that was
// told no MTU may have been given the right one by hand.
func checkMTU(d *Driver, i int) error {
	card, h := d.cfg.Cards()[i], d.vm.Load()
	need := int(readTraits(h).MTUs[card.HardwareAddr().String()])
	if s := d.Sessions.shared.Load(); h != nil && s != nil && !d.speaking.Load() && i < len(s.asked.MTUs) {
		need = s.asked.MTUs[i]
	}
	if have := guest.FindMTU(card); have < need {
		return fmt.Errorf("its MTU on %s is %d, and the VM uses %d: raise it, or lower network.mtu and run colod reboot", card.Bridge, have, need)
	}
	return nil
}

// offerToOOMKiller lets a host without memory end this secondary before a VM that has no other copy.
// That ends with the session, because the secondary may then be the only copy itself.
func offerToOOMKiller(d *Driver, h *vmHandle, s *protection) {
	markExpendable(s.Ctx, h, true)
	context.AfterFunc(s.Ctx, func() { markExpendable(d.ctx, h, false) })
}

func markExpendable(ctx context.Context, h *vmHandle, on bool) {
	if vm, ok := h.VM.(interface{ MarkExpendable(bool) error }); ok {
		if err := vm.MarkExpendable(on); err != nil {
			fallback.OOMScore.Report(ctx, err.Error())
		}
	}
}
