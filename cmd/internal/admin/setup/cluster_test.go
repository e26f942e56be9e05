package setup

import (
	"errors"
	"net/netip"
	"testing"
)

// TestWitnessNeedsItsOwnMachine: another name does not make a host a witness, in either order.
func TestWitnessNeedsItsOwnMachine(t *testing.T) {
	type joining struct {
		role          Role
		name, address string
		isRefused     bool
	}
	for name, c := range map[string]struct {
		endpoints []string
		machines  []joining
	}{
		"on the first host":    {nil, []joining{{Witness, "w", "198.51.100.1", true}, {Witness, "w", "198.51.100.3", false}}},
		"witness, then host":   {nil, []joining{{Witness, "w", "198.51.100.2", false}, {Host, "b", "198.51.100.2", true}, {Host, "b", "198.51.100.4", false}}},
		"host, then witness":   {nil, []joining{{Host, "b", "198.51.100.2", false}, {Witness, "w", "198.51.100.2", true}}},
		"a further host":       {[]string{"https://198.51.100.3:2379"}, []joining{{Host, "c", "198.51.100.3", true}}},
		"one of three members": {[]string{"https://198.51.100.1:2379", "https://198.51.100.2:2379", "https://198.51.100.3:2379"}, []joining{{Host, "b", "198.51.100.2", false}}},
	} {
		cluster := NewCluster("a")
		cluster.endpoints = c.endpoints
		cluster.HostAddresses = func() []netip.Addr { return []netip.Addr{netip.MustParseAddr("198.51.100.1")} }
		for _, m := range c.machines {
			err := cluster.take(t.Context(), m.role, Request{Name: m.name, Address: m.address})
			if m.isRefused && !errors.Is(err, ErrSharedMachine) || !m.isRefused && err != nil {
				t.Errorf("%s: %v: %v", name, m, err)
			}
		}
	}
}
