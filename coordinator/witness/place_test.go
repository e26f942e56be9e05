package witness

import (
	"net/netip"
	"strings"
	"testing"

	"colod/internal/test/must"
)

func TestDependsOn(t *testing.T) {
	host := []netip.Addr{netip.MustParseAddr("198.51.100.2"), netip.MustParseAddr("2001:db8::2")}
	for members, want := range map[string]bool{
		"":                                       false,
		"198.51.100.3":                           false,
		"198.51.100.2":                           true,
		"[2001:db8:0::2]":                        true,
		"198.51.100.1 198.51.100.2":              true,
		"198.51.100.1 198.51.100.2 198.51.100.3": false,
		"[2001:db8::2] 198.51.100.2 198.51.100.3": true,
	} {
		var endpoints []string
		for member := range strings.FieldsSeq(members) {
			endpoints = append(endpoints, "https://"+member+":2379")
		}
		if got := DependsOn(t.Context(), endpoints, host); got != want {
			t.Errorf("%q: %t", members, got)
		}
	}
	own, err := ListOwnAddresses()
	must.OK(t, err)
	if DependsOn(t.Context(), []string{"https://127.0.0.1:2379"}, own) || !DependsOn(t.Context(), []string{"https://127.0.1.1:2379"}, own) {
		t.Errorf("this machine has %v", own)
	}
}
