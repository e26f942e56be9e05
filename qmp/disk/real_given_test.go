package disk

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/nbd"
)

// TestRealGiven: after a planned move only what the VM has written since goes back to the former
// primary's images. Damage of the new primary's images is found, and not copied over the good ones.
func TestRealGiven(t *testing.T) {
	a, b := newHost(t, "a", QCOW2, Raw), newHost(t, "b", QCOW2, Raw)
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "16M")
	a.write(1, 2, "8M", "16M")
	a.write(1, 32, "50M", "64k")
	// give moves the VM while both of its copies write.
	give := func(x *protection) {
		t.Helper()
		x.checkpoint()
		for n := range 20 {
			x.p.write(n%2, byte(60+n), fmt.Sprintf("%dk", 64*(n*37%900)+4), "20k")
			x.s.write(n%2, byte(90+n), fmt.Sprintf("%dk", 64*(n*41%900)+8), "70k")
		}
		must.OK(t, x.p.qemu.Stop(testContext(t, 60*time.Second)))
		must.OK(t, x.p.layout.Given(x.session))
		x.given = true
		x.takeOver()
		x.p.end()
		x.committed()
		for n := range 10 {
			x.s.write(n%2, byte(120+n), fmt.Sprintf("%dk", 64*(n*29%900)+4), "150k")
		}
	}
	give(protect(t, a, b))
	x := protect(t, b, a) // nothing is damaged: it fails if anything is taken for that
	give(x)
	x = protect(t, a, b)

	b.damage(1, 32)
	give(x)
	x = prepare(t, b, a)
	o, err := a.layout.Offer()
	if err != nil || o.Given == "" {
		t.Fatalf("offered: %+v, %v", o, err)
	}
	_, err = b.layout.Start(testContext(t, 120*time.Second), b.qemu.Monitor(), Sync{Sock: x.sock(), Session: x.session, Compare: x.compare(), Given: o.Given})
	var damage *DamageError
	if want := []Part{{1, nbd.Range{Off: 50 << 20, Len: blockSize}}}; !errors.As(err, &damage) || !slices.Equal(damage.Differs, want) {
		t.Errorf("damaged: %v, %+v, want %v", err, damage, want)
	}
	x.cut()
	must.OK(t, b.layout.Leave(testContext(t, 60*time.Second), b.qemu.Monitor()))
	a.end()
	a.damage(1, 32) // finds the good content, or fails
}
