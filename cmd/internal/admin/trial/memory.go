package trial

import (
	"context"
	"fmt"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/site/placement"
)

// This file measures what memory in use costs. With KVM, QEMU starts the kernel's log of changed
// pages at a new protection, and stops it at a takeover. Both take longer for each page that is
// mapped, and all traffic waits meanwhile.

// The limits of Options.Fill, in bytes. With less, chance would decide the figures per GiB. QEMU's
// processor models address 1 TiB.
const (
	LeastFill = 1 << 30
	MostFill  = 512 << 30
)

// fillFile is how many bytes one request fills. Between requests, look (trial.go) renews the
// trial's lease, without which the hosts remove the VM.
const fillFile = 64 << 20

// MemoryCost is how much longer clients wait for each GiB of memory that the VM uses.
type MemoryCost struct {
	FilledBytes      uint64  `json:"filled_bytes"`
	TakeoverMSPerGiB float64 `json:"takeover_ms_per_gib"`
	ProtectMSPerGiB  float64 `json:"protect_ms_per_gib"`
}

// calculateMemoryCost compares the first takeover and the first new protection with the last ones,
// before which the VM has filled so many bytes. It returns nil if the VM has filled nothing.
func calculateMemoryCost(f *Figures, filled uint64) *MemoryCost {
	if filled == 0 {
		return nil
	}
	perGiB := func(waits []float64) float64 {
		return max(0, waits[len(waits)-1]-waits[0]) * (1 << 30) / float64(filled)
	}
	return &MemoryCost{filled, perGiB(f.TakeoverMS), perGiB(f.ProtectPauseMS)}
}

// calculateExtraMemory returns the memory that the VM needs to fill so many bytes, in whole MiB.
// Its files may take 90 % of what its kernel leaves.
func calculateExtraMemory(fill uint64) uint64 { return (fill + fill/6) >> 20 << 20 }

// checkFreeMemory returns an error unless each host can run a secondary with so much memory. It
// comes before the fill, which could otherwise make a host kill one of its other VMs.
func checkFreeMemory(hosts []api.TrialNode, memory uint64) error {
	for _, h := range hosts {
		if need := placement.SecondaryMemory(memory); h.MemFree < need && !unreachable(h) {
			return fmt.Errorf("host %s has %d MiB of free memory, and this trial needs %d MiB: choose a smaller --memory", h.Node, h.MemFree>>20, need>>20)
		}
	}
	return nil
}

// protectFilled lets the VM fill its memory, and then protects it. Afterwards both copies read that
// memory, because the secondary's host maps a page only when the secondary uses it.
func (r *run) protectFilled(ctx context.Context, target, active string) error {
	if r.Fill == 0 {
		return r.protectAgain(ctx, active)
	}
	r.step("the VM fills %d MiB of memory", r.Fill>>20)
	if err := r.askForFiles(ctx, target, "POST"); err != nil {
		return fmt.Errorf("fill the VM's memory: %w", err)
	}
	if err := r.protectAgain(ctx, active); err != nil {
		return err
	}
	r.step("the VM reads that memory")
	if err := r.askForFiles(ctx, target, "GET"); err != nil {
		return fmt.Errorf("read the VM's memory: %w", err)
	}
	_, err := r.protected(ctx, active)
	return err
}

// askForFiles sends one request for each of the files that fill the VM's memory.
func (r *run) askForFiles(ctx context.Context, target, method string) error {
	web := newWebClient(target)
	defer web.CloseIdleConnections()
	for done := uint64(0); done < r.Fill; done += fillFile {
		request := fmt.Sprintf("%s /files/memory/%d?size=%d", method, 1+done/fillFile, min(fillFile, r.Fill-done))
		if _, err := (probe{requests: []string{request}}).ask(ctx, web); err != nil {
			return err
		}
		if time.Since(r.looked) > trialPoll {
			if _, err := r.look(ctx, false); err != nil {
				return err
			}
		}
	}
	return nil
}
