package config

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"colod/internal/test/must"
)

// TestVLAN: a number is the VLAN of a VM that knows of no VLANs, and a list is for a VM that tags
// its frames; mistakes are named.
func TestVLAN(t *testing.T) {
	with := func(vlan string) string {
		return strings.Replace(good, "mac: 52:54:00:12:34:56", "mac: 52:54:00:12:34:56, vlan: "+vlan, 1)
	}
	for text, want := range map[string]VLANs{
		"100":                        {{100, 100, true}},
		"[100]":                      {{100, 100, false}},
		"[10, 20-29, '5 untagged']":  {{10, 10, false}, {20, 29, false}, {5, 5, true}},
		`["1 - 4094"]`:               {{1, 4094, false}},
		"\n      - 7\n      - 8 - 9": {{7, 7, false}, {8, 9, false}},
	} {
		if strings.HasPrefix(text, "\n") { // as a block: the mapping must be one too
			text = strings.Replace(good, "{bridge: br0, tap: vm0, mac: 52:54:00:12:34:56}", "\n      bridge: br0\n      tap: vm0\n      mac: 52:54:00:12:34:56\n      vlan:"+text, 1)
		} else {
			text = with(text)
		}
		c, err := Parse("x.yaml", []byte(text))
		if err != nil {
			t.Errorf("%s\n%v", text, err)
			continue
		}
		if d := cmp.Diff(want, c.Pairs[0].Network.VLAN); d != "" {
			t.Errorf("%s (-want +got):\n%s", text, d)
		}
		b, err := EncodePair(&c.Pairs[0])
		must.OK(t, err)
		p, err := DecodePair("the registry", b, "br7", "colod1")
		if err != nil {
			t.Fatalf("%v\n%s", err, b)
		}
		if d := cmp.Diff(want, p.Network.VLAN); d != "" {
			t.Errorf("what another node reads (-want +got):\n%s", d)
		}
	}
	for text, want := range map[string]string{
		"4095":                         `x.yaml:9:68: pairs[0].network.vlan: "4095" is not a VLAN; write a number from 1 to 4094, such as 100`,
		"0":                            "is not a VLAN",
		"blue":                         `"blue" is not a VLAN`,
		"10-20":                        `"10-20" is an item of a list; write [10-20]`,
		"5 untagged":                   `"5 untagged" is an item of a list; write [5 untagged]`,
		"[20-10]":                      `pairs[0].network.vlan[0]: "20-10" begins with its higher end; write 10-20`,
		"[10-20, 15]":                  `pairs[0].network.vlan[1]: "15" names a VLAN again that is in "10-20"`,
		"[5 untagged, 6 untagged]":     `"6 untagged" is the second untagged VLAN, after "5 untagged"`,
		"[5-6 untagged]":               "are several VLANs",
		"[[5]]":                        "a VLAN is expected here, not a list",
		"{a: 5}":                       "a VLAN is expected here, not a mapping",
		"5, isolated: true, mtu: blue": `"blue" is not a whole number`,
	} {
		if _, err := Parse("x.yaml", []byte(with(text))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v\nwant %s", text, err, want)
		}
	}
}

// TestUnsetNetworkKeysAreLeftOut: what is not configured is not in the stored text of an entry.
func TestUnsetNetworkKeysAreLeftOut(t *testing.T) {
	c, err := Parse("x.yaml", []byte(good))
	must.OK(t, err)
	b, err := EncodePair(&c.Pairs[0])
	must.OK(t, err)
	var sent struct{ Network map[string]any }
	must.OK(t, json.Unmarshal(b, &sent))
	if d := cmp.Diff(map[string]any{"bridge": "br0", "tap": "vm0", "uplink": "vm0up", "mac": "52:54:00:12:34:56"}, sent.Network); d != "" {
		t.Errorf("(-want +sent):\n%s", d)
	}
}
