package restore

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"colod/cmd/internal/admin/cloudinit"
	"colod/coordinator/config"
	"colod/internal/test/must"
)

func TestCloneHasItsOwnUUID(t *testing.T) {
	const old = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90e"
	got := renewUUID([]string{"-uuid", old, "-smbios", "type=1,uuid=" + old + ",serial=7", "-rtc", "base=localtime"})
	want := []string{"-uuid", got[1], "-smbios", "type=1,uuid=" + got[1] + ",serial=7", "-rtc", "base=localtime"}
	if got[1] == old || len(got[1]) != len(old) || !slices.Equal(got, want) {
		t.Errorf("the arguments are %q", got)
	}
}

func TestCloneLeavesTheOriginalItsAddress(t *testing.T) {
	writeSeed := func(o cloudinit.Options) map[string][]byte {
		seed, err := cloudinit.Read(o)
		must.OK(t, err)
		var cd bytes.Buffer
		must.OK(t, seed.Write(&cd, "web1"))
		return map[string][]byte{"seed.iso": cd.Bytes()}
	}
	fixed := writeSeed(cloudinit.Options{Addresses: []string{"192.0.2.10/24"}})
	original := &config.Pair{Name: "web1", Network: config.Network{Bridge: "br0"}}
	must.OK(t, original.SetValue("network.vlan", "100"))
	for _, c := range []struct {
		bridge        string
		cds           map[string][]byte
		note, refusal string
	}{
		{"colod-test", fixed, "colod set web2 network.bridge=br0 'network.vlan=100' --restart", ""},
		{"br0", fixed, "", "would take the address 192.0.2.10 from web1"},
		{"br1", fixed, "any fixed IP address of web1", ""},
		{"br0", map[string][]byte{"other.iso": []byte("no seed")}, "any fixed IP address of web1", ""},
	} {
		note, err := explainCloneNetwork(original, &config.Pair{Name: "web2", Network: config.Network{Bridge: c.bridge}}, c.cds)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) || !strings.Contains(note, c.note) {
			t.Errorf("on %s: %q, %v", c.bridge, note, err)
		}
	}
}

func TestCloneLeavesRoom(t *testing.T) {
	if refuseClone(nil, cloneReserve-1) == nil || refuseClone([]string{"no memory"}, cloneReserve) == nil || refuseClone(nil, cloneReserve) != nil {
		t.Error("a clone needs hosts without problems, and the reserve")
	}
}
