package protect

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/cmd/internal/admin/cloudinit"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/vmfiles"
	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
)

func TestAddressOwners(t *testing.T) {
	create := func(name, bridge, address string) config.Pair {
		seed, err := cloudinit.Read(cloudinit.Options{Addresses: []string{address + "/24"}})
		must.OK(t, err)
		f, err := os.Create(vmfiles.NameOwnCD(filepath.Join(t.TempDir(), name+".qcow2"), 0))
		must.OK(t, err)
		defer f.Close()
		must.OK(t, seed.Write(f, name))
		return config.Pair{Name: name, Network: config.Network{Bridge: bridge}, CDROMs: []string{f.Name()}}
	}
	see := func(name, bridge string, ips ...string) api.OverviewGuest {
		return api.OverviewGuest{Status: api.PairStatus{Pair: name}, Machine: &api.GuestMachine{Cards: []api.MachineCard{{Bridge: bridge, IPs: ips}}}}
	}
	owners := addressOwners{}
	owners.addVMs(
		[]api.OverviewGuest{{}, see("moved", "br0", "203.0.113.11"), see("off", "br0", "fe80::1"), see("apart", "br1", "203.0.113.13")},
		[]config.Pair{create("moved", "br0", "203.0.113.10"), create("off", "br0", "203.0.113.12"), create("apart", "br1", "203.0.113.14")}, "br0")
	b := registry.Node{Name: "b", Address: "203.0.113.2:7420", Paths: []string{"[2001:db8::2]:7420", "b.example.org:7420"}}
	owners.addHosts(&api.Cluster{Node: "a", Nodes: []api.ClusterNode{{Node: b}}}, []string{"https://203.0.113.3:2379"})
	for address, want := range map[string]string{
		"203.0.113.2": "host b", "2001:db8::2": "host b", "203.0.113.3": "the witness",
		"203.0.113.10": "", "203.0.113.11": "the VM moved", "203.0.113.12": "the VM off", "203.0.113.13": "", "203.0.113.14": "",
	} {
		if got, _, _ := strings.Cut(owners[netip.MustParseAddr(address)], ","); got != want {
			t.Errorf("%s belongs to %q, want %q", address, got, want)
		}
	}
}
