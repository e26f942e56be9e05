package protect

import (
	"os"
	"testing"

	"colod/coordinator/api"
	"colod/proxy/afpacket"
	"colod/proxy/netnstest"
)

func TestMain(m *testing.M) { netnstest.Main(m) }

// TestFramesOfADeletedVM: what an earlier VM has sent through the same device is no sign of life.
func TestFramesOfADeletedVM(t *testing.T) {
	host, vm := netnstest.New(t, "host"), netnstest.New(t, "vm")
	vm.Must(func() error { // the frames of IPv6 would count
		return os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("1"), 0)
	})
	netnstest.Veth(host, "vm0", vm, "eth0")
	send := func() error {
		tx, err := afpacket.OpenTX("eth0")
		if err != nil {
			return err
		}
		defer tx.Close()
		_, err = tx.Send([]afpacket.Msg{{A: make([]byte, 100)}})
		return err
	}
	in := &Installer{Name: "web1", Entry: `  - name: web1
    nodes: [{name: a, address: "192.0.2.1:7420"}, {name: b, address: "192.0.2.2:7420"}]
    network: {bridge: br0, tap: vm0, mac: "52:54:00:00:00:01"}
    vm: {memory: 1G}
`}
	vm.Must(send)
	host.Must(func() error { in.noteEarlierFrames(); return nil })
	for want := range uint64(2) {
		var got uint64
		host.Must(func() error { got = in.CountFrames(&api.PairStatus{}); return nil })
		if got != want {
			t.Errorf("the VM has sent %d frames, want %d", got, want)
		}
		vm.Must(send)
	}
}
