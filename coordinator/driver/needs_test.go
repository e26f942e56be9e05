package driver

import (
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/session"
	"colod/coordinator/host/machine"
	"colod/coordinator/pair"
	"colod/coordinator/site/placement"
)

// TestReservation: what is kept for secondaries that are being made is not free for others, and
// only as long.
func TestReservation(t *testing.T) {
	const vm, free = 1 << 30, 5 << 30
	need := placement.SecondaryMemory(vm)
	a, b := &Driver{}, &Driver{}
	a.reserved.vm, b.reserved.vm = vm, vm
	expect := func(want uint64) {
		t.Helper()
		if got := Unreserved(free, []*Driver{a, b}); got != want {
			t.Errorf("%d bytes are free, want %d", got, want)
		}
	}
	expect(free)
	a.reserved.make()
	expect(free - need)
	// the request waits for the pair machine
	a.reserved.moved(pair.Moved{From: pair.Idle, To: pair.Ready})
	expect(free - need)
	a.reserved.moved(pair.Moved{From: pair.Ready, To: pair.Syncing, Role: pair.Secondary})
	b.reserved.make()
	expect(free - 2*need)
	// it has its memory
	a.reserved.moved(pair.Moved{From: pair.Syncing, To: pair.Protected, Role: pair.Secondary})
	expect(free - need)
	b.reserved.drop()
	expect(free)
	a.reserved.vm = 8 * vm
	a.reserved.make()
	expect(0)
}

// TestReservationOfReplacement: the memory of a secondary that replaces a former QEMU is reserved
// once that QEMU is given up.
func TestReservationOfReplacement(t *testing.T) {
	const memory = 1 << 30
	s, err := session.New("s", "a")
	if err != nil {
		t.Fatal(err)
	}
	cfg := &config.Pair{Name: "g"}
	d := &Driver{cfg: cfg, sizes: &machine.Sizes{VMConfig: cfg}}
	d.qemu.Store(&qemuHandle{})
	if !d.offer("a", pair.Prepare{Session: "s", Secret: s.Secret(), Memory: memory, SMP: 1}, nil) {
		t.Fatal("the request was refused")
	}
	d.reserved.moved(pair.Moved{From: pair.Ready, To: pair.Syncing, Role: pair.Secondary})
	if got, want := d.reserved.bytes.Load(), placement.SecondaryMemory(memory); got != want {
		t.Errorf("%d bytes are reserved, want %d", got, want)
	}
}

// TestMemoryOfSecondary: what a secondary will still take is not free for others, until it ends or
// takes over.
func TestMemoryOfSecondary(t *testing.T) {
	const free = 64 << 30
	p := newTestPair(t)
	_, b := p.protected()
	need := placement.SecondaryMemory(uint64(b.qemu.Load().size().Memory))
	if left := Unreserved(free, []*Driver{b.Driver}); left >= free || left < free-need {
		t.Errorf("%d bytes are kept for a secondary that needs %d and has a part of them", free-left, need)
	}
	p.QEMU("a").Die("killed")
	b.await("the takeover", func(st api.PairStatus) bool { return st.Role == "speaker" })
	if left := Unreserved(free, []*Driver{b.Driver}); left != free {
		t.Errorf("%d bytes are kept for a guest that has taken over", free-left)
	}
}
