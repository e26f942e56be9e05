package compare

import (
	"testing"

	"colod/internal/frame"
)

// TestRecent: a flow is found in its place until another one takes that or it is taken out, and
// there is room for many.
func TestRecent(t *testing.T) {
	const n = 5000
	type flow struct{ key frame.FlowKey }
	r := newRecent[flow]()
	all := make([]flow, n)
	for i := range all {
		k := &all[i].key
		k.Kind, k.GuestPort, k.PeerPort = frame.KindTCP, 80, uint16(20000+i)
		k.Peer[15] = byte(i / 1000)
		r.put(k, &all[i], i+1)
		if *r.findSlot(k) != &all[i] {
			t.Fatalf("flow %d is not in its place", i)
		}
	}
	for i := range all {
		r.put(&all[i].key, &all[i], n)
	}
	found := 0
	for i := range all {
		if *r.findSlot(&all[i].key) == &all[i] {
			found++
		}
	}
	if found < n*3/4 {
		t.Errorf("%d of %d flows are found", found, n)
	}
	for i := range all {
		was := *r.findSlot(&all[i].key)
		r.remove(&all[i].key, &all[i])
		if now := *r.findSlot(&all[i].key); now == &all[i] || was != &all[i] && now != was {
			t.Fatalf("flow %d was taken out: %v in the place of %v", i, now, was)
		}
	}
}
