package cards

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/host/platformtest"
	"colod/internal/test/must"
	"colod/proxy"
	"colod/proxy/netnstest"
)

// TestTakeoverMovesAllAddresses: the primary has sent from two more MAC addresses, once while
// the kernel carried its frames and once in a session. After a takeover the bridge has both on the
// secondary's port, whose copy has never sent a frame.
func TestTakeoverMovesAllAddresses(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	host, vm := netnstest.New(t, "host"), netnstest.New(t, "guest")
	host.Bridge("br0")
	var sides [2]*Cards
	for s := range sides {
		tap := fmt.Sprint("tap", s)
		cfg := &config.Pair{Name: tap, Network: config.Network{Bridge: "br0", Tap: tap, Uplink: tap + "up", MAC: "52:54:00:00:00:01"}}
		plat := nsPlatform{&platformtest.Platform{}, t, host, filepath.Join(t.TempDir(), "paths")}
		sides[s] = NewCards(plat, cfg, zerolog.New(zerolog.NewTestWriter(t)), func(int, proxy.Event) {})
		must.OK(t, sides[s].Open(nil))
		t.Cleanup(func() {
			must.OK(t, sides[s].Data().Close())
			must.OK(t, sides[s].Remove())
		})
	}
	netnstest.NewVM(host, vm, netnstest.VMConfig{Tap: "tap0", MAC: "52:54:00:00:00:01", Device: "eth0", Addrs: []string{"198.18.0.10/24"}})
	awaitPort := func(mac, tap string, meanwhile func()) {
		t.Helper()
		for ; ; time.Sleep(20 * time.Millisecond) {
			meanwhile()
			table, err := host.Run("bridge", "fdb", "show", "br", "br0")
			must.OK(t, err)
			if strings.Contains(string(table), mac+" dev "+tap) {
				return
			}
			if ctx.Err() != nil {
				t.Fatalf("%s is not behind %s:\n%s", mac, tap, table)
			}
		}
	}
	sendFrom := func(mac string) {
		hw, _ := net.ParseMAC(mac)
		must.OK(t, vm.Netlink().LinkSetHardwareAddr(vm.Device("eth0"), hw))
		awaitPort(mac, "tap0", func() {
			c, err := vm.Dial(ctx, "udp", "198.18.0.255:9") // a broadcast needs no ARP
			must.OK(t, err)
			defer c.Close()
			_, err = c.Write([]byte("here"))
			must.OK(t, err)
		})
	}
	const early, late = "02:42:00:00:00:01", "02:42:00:00:00:02"
	a, b := sides[0], sides[1]
	must.OK(t, a.Data().RunUnprotected(ctx))
	sendFrom(early)
	must.OK(t, vm.Netlink().LinkSetHardwareAddr(vm.Device("eth0"), net.HardwareAddr{0x52, 0x54, 0, 0, 0, 1}))
	la, lb := links(t)
	must.OK(t, b.Each()[0].StartSecondary(ctx, lb, proxy.Session{TapFD: -1}))
	must.OK(t, a.Each()[0].StartPrimary(ctx, la, proxy.Session{TapFD: -1}))
	sendFrom(late)
	answer := make(chan error, 1)
	// the secondary has read all that was sent before
	a.Data().Hold(1, func(err error) { answer <- err })
	must.OK(t, <-answer)

	must.OK(t, a.Data().Mute(ctx))
	must.OK(t, b.Data().Promote(ctx))
	awaitPort(early, "tap1", func() {})
	awaitPort(late, "tap1", func() {})
}
