package disk

import (
	"math/rand/v2"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestRealQ35: a VM with machine q35 uses its disk through the BIOS all the time, and keeps running
// through checkpoints, a takeover and a reset.
func TestRealQ35(t *testing.T) {
	hosts := []*host{newHost(t, "a", Raw), newHost(t, "b", Raw)}
	for _, h := range hosts {
		h.machine = "q35"
	}
	p, s := hosts[0], hosts[1]
	p.makeImages()
	p.boots("testdata/bios.s")
	p.launch(false)
	p.goesOn()
	for range 2 {
		paused := 0
		must.OK(t, p.qemu.MakeCopyable(testContext(t, time.Minute), func() { paused++ }))
		if paused != 1 && p.qemu.Version().Less(11, 1, 0) {
			t.Errorf("%s: the guest was paused %d times", p.name, paused)
		}
		x := protect(t, p, s)
		for range 3 {
			x.checkpoint()
		}
		p.goesOn()
		p.end()
		x.takeOver()
		x.committed()
		s.goesOn()
		must.OK(t, s.qemu.SystemReset(testContext(t, time.Minute))) // its firmware maps the registers again
		s.goesOn()
		p, s = s, p
	}
}

// TestRealQ35Reboot: the VM stays protected through reboots of both copies, with checkpoints at all
// stages of the firmware. Then the primary is lost during a reset that races with a checkpoint, and
// the secondary continues, from before the reset or from after it.
func TestRealQ35Reboot(t *testing.T) {
	p, s := newHost(t, "a", Raw), newHost(t, "b", Raw)
	p.machine, s.machine = "q35", "q35"
	p.makeImages()
	p.boots("testdata/bios.s")
	p.launch(false)
	p.goesOn()
	for range need.Amount(2, 30) {
		ctx := testContext(t, 2*time.Minute)
		must.OK(t, p.qemu.MakeCopyable(ctx, func() {}))
		x := protect(t, p, s)
		must.OK(t, p.qemu.SystemReset(ctx))
		must.OK(t, s.qemu.SystemReset(ctx)) // as when the VM reboots itself, in lockstep
		for range 10 {
			x.checkpoint()
			time.Sleep(20 * time.Millisecond)
		}
		p.goesOn()
		var pauses time.Duration
		for range 3 { // the firmware has mapped the registers by now
			began := time.Now()
			x.checkpoint()
			pauses += time.Since(began)
		}
		t.Logf("a checkpoint takes %v", pauses/3)

		must.OK(t, p.qemu.TriggerCheckpoint(ctx))
		time.Sleep(rand.N(pauses / 3))
		must.OK(t, p.qemu.SystemReset(ctx))
		time.Sleep(rand.N(pauses / 3))
		p.end()
		x.takeOver()
		x.committed()
		s.goesOn()
		p, s = s, p
	}
}
