package machine

import (
	"slices"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/pair"
)

func sizesOf(t *testing.T, p *config.Pair) *Sizes {
	return OpenSizes(SizesOptions{VMConfig: p, StateDir: t.TempDir(), Disks: func() []int64 {
		l := Disks(p, "")
		if !l.Replicates() {
			return nil
		}
		return l.Configured()
	}})
}

// TestSizeAgreed: the other host accepts the running VM's size, whatever the configurations say. A
// description without a size fits only the same configuration.
func TestSizeAgreed(t *testing.T) {
	host := func(memory config.Size) *Sizes {
		return sizesOf(t, &config.Pair{Name: "g", VM: config.VM{Memory: memory << 20, SMP: 1}})
	}
	for _, c := range []struct {
		what string
		// memory in MiB: of the running VM, and in the configurations of its host and of the other
		// host
		now  int64
		a, b config.Size
	}{
		{"the same", 64, 64, 64},
		{"the primary's node was changed", 64, 128, 64},
		{"and the guest started again", 128, 128, 64},
		{"both were changed", 64, 128, 128},
	} {
		a, b := host(c.a), host(c.b)
		p := pair.Prepare{Fingerprint: a.fingerprint}
		a.Propose(&p, Size{Memory: c.now << 20, SMP: 1})
		b.Agree(&p)
		if p.Fingerprint != b.fingerprint {
			t.Errorf("%s: it is refused", c.what)
		}
		from := pair.Prepare{Fingerprint: a.fingerprint}
		b.Agree(&from)
		if accepted := from.Fingerprint == b.fingerprint; accepted != (c.a == c.b) {
			t.Errorf("%s: a description without a size is accepted: %v", c.what, accepted)
		}
	}
}

// TestSizesAgreed: the VM is protected with the present sizes of its disks while only one host has
// larger ones in its configuration.
func TestSizesAgreed(t *testing.T) {
	const g = int64(1) << 30
	host := func(kind string, bytes int64) *Sizes {
		return sizesOf(t, &config.Pair{Name: "g", Disks: []config.Disk{{Path: "/i/a", Format: "raw", Size: config.Size(bytes), Kind: kind}, {Path: "/i/b", Format: "raw", Size: config.Size(g), Kind: "replicated"}}})
	}
	for _, c := range []struct {
		what     string
		kind     string
		now      int64 // size of the running VM's disk, in GiB
		a, b     int64 // and in the configurations of its host and the other one
		accepted bool
		smaller  []int64 // what the other host's disks are to have instead of its configured sizes
	}{
		{"nothing has changed", "replicated", 1, 1, 1, true, nil},
		{"only the secondary's node was restarted", "replicated", 1, 1, 2, true, []int64{g, g}},
		{"only the primary's node was restarted", "replicated", 1, 2, 1, true, []int64{g, g}},
		{"both were restarted", "replicated", 1, 2, 2, true, nil},
		{"they have different new sizes", "replicated", 1, 2, 3, true, []int64{g, g}},
		{"the other node has the size of before", "replicated", 2, 2, 1, false, nil},
		// refused when the disks are copied
		{"both have the size of before", "replicated", 2, 1, 1, true, nil},
		{"a shared disk", "shared", 1, 1, 2, false, nil},
	} {
		a, b := host(c.kind, c.a*g), host(c.kind, c.b*g)
		a.Disks = func() []int64 { return []int64{c.now * g, g} }
		p := pair.Prepare{Fingerprint: a.fingerprint}
		a.Propose(&p, a.own)
		smaller := b.Agree(&p)
		if accepted := p.Fingerprint == b.fingerprint; accepted != c.accepted || !slices.Equal(smaller, c.smaller) {
			t.Errorf("%s: accepted %v with %v, want %v with %v", c.what, accepted, smaller, c.accepted, c.smaller)
		}
	}
	// The description has no sizes of disks.
	b := host("replicated", 2*g)
	if p := (pair.Prepare{Fingerprint: host("replicated", g).fingerprint}); b.Agree(&p) != nil || p.Fingerprint == b.fingerprint {
		t.Error("another guest is accepted")
	}
}
