package qmp

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// This file builds QEMU's arguments for the VM's network cards (NICs). It also asks a QEMU program
// which features it has.

// tunnelProps are the properties by which a virtio NIC offers to carry TCP in a VXLAN or Geneve
// tunnel of the VM in segments of up to 64 KiB. QEMU has them since 10.2, on by default with
// machine types since then and a host's kernel since 6.17. Packet sockets pass such segments
// without any information about the tunnel, and no kernel can cut them then. So the VM's operating
// system has to cut them.
var tunnelProps = []string{"host_tunnel", "host_tunnel_csum", "guest_tunnel", "guest_tunnel_csum"}

// nics are the VM's network cards; none without a tap.
func (c *QEMUConfig) nics() []NIC {
	if c.Tap == "" {
		return nil
	}
	return append([]NIC{{c.Tap, c.MAC, c.NICPlace, c.NICModel}}, c.MoreNICs...)
}

// NICArgs are QEMU's arguments for the VM's network cards. Cards with a place on the PCI bus come
// first: QEMU gives the others the free places.
func (c *QEMUConfig) NICArgs() []string {
	var placed, others []string
	ports := uint64(0)
	for i, n := range c.nics() {
		place := ""
		if n.Place != "" {
			var bus uint64
			bus, place = pciPlace(n.Place)
			ports = max(ports, bus)
		}
		args := c.nicArgs(i, n, place)
		if place != "" {
			placed = append(placed, args...)
		} else {
			others = append(others, args...)
		}
	}
	return append(append(pciPorts(ports), placed...), others...)
}

func (c *QEMUConfig) nicArgs(i int, n NIC, place string) []string {
	// use-disabled-flag=off: a virtio device notes that its bus mastering is off in a flag which is
	// part of the migrated state only while it is set (QEMU 7.2 to 11.1, hw/virtio/virtio.c). A
	// secondary that loads a checkpoint at a moment of its boot at which the flag is set, from a
	// primary on which it is not, keeps it for ever: that copy sends and receives nothing. Seen in
	// 1 of 6 boots with checkpoints 50 ms apart, in 0 of 12 with the flag unused.
	//
	// guest_announce=off: with it, loading state frees a timer that the device's reset then uses
	// (QEMU 7.2, virtio-net), so a VM that reboots after a checkpoint or a takeover ends its QEMU.
	// colod announces the VM's addresses itself.
	if n.Model == "e1000e" {
		return []string{"-netdev", tapOption(i, n), "-device", fmt.Sprintf("e1000e,id=nic%d,netdev=net%d,mac=%s,romfile=", i, i, n.MAC) + place}
	}
	device := fmt.Sprintf("virtio-net-pci,id=nic%d,netdev=net%d,mac=%s,romfile=,use-disabled-flag=off,guest_announce=off", i, i, n.MAC)
	if !c.Tunnels && knowsTunnels(c.Binary) {
		for _, p := range tunnelProps {
			device += "," + p + "=off"
		}
	}
	return []string{"-netdev", tapOption(i, n), "-device", device + c.Traits.FormatCard(n.MAC) + place}
}

func tapOption(i int, n NIC) string {
	return fmt.Sprintf("tap,id=net%d,ifname=%s,script=no,downscript=no,vhost=off", i, n.Tap)
}

// pciPlace reads where a network card is on the PCI bus: "SLOT.FUNCTION" on bus 0, or
// "BUS:SLOT.FUNCTION" behind a port of a PCI Express machine.
func pciPlace(at string) (port uint64, place string) {
	bus, slot, behind := strings.Cut(at, ":")
	n, err := strconv.ParseUint(bus, 16, 8)
	if !behind || err != nil || n == 0 {
		return 0, ",addr=" + cmp.Or(slot, bus)
	}
	return n, fmt.Sprintf(",bus=port%d,addr=%s", n, slot)
}

// pciPorts are QEMU's arguments for n ports. The firmware numbers buses in the order of the ports,
// so there are as many ports as the highest bus number.
func pciPorts(n uint64) (ports []string) {
	for i := range n {
		ports = append(ports, "-device", fmt.Sprintf("pcie-root-port,id=port%d,bus=pcie.0,chassis=%d,addr=%#x", i+1, i+1, 0x10+i))
	}
	return ports
}

// Tunnels reports whether the VM's NIC may offer what [QEMUConfig.Tunnels] says.
func (v *QEMU) Tunnels() bool {
	return !slices.ContainsFunc(v.reg.Args, func(a string) bool { return strings.Contains(a, ","+tunnelProps[0]+"=off") })
}

// knowsTunnels reports whether this QEMU's virtio NIC has tunnelProps.
func knowsTunnels(binary string) bool {
	path, err := lookBinary(binary)
	if err != nil {
		return false
	}
	return ask(path, "tunnels", func(ctx context.Context) (bool, error) {
		out, err := exec.CommandContext(ctx, path, "-device", "virtio-net-pci,help").Output()
		return strings.Contains(string(out), " "+tunnelProps[0]+"="), err
	})
}

// asked remembers the answers of [ask] about QEMU programs, by path and time of change.
var asked sync.Map

// ask asks a QEMU program whether it has a feature, which takes some 50 ms once for each program. A
// program that does not answer will not start a VM either.
func ask(path, what string, question func(context.Context) (bool, error)) bool {
	st, err := os.Stat(path)
	if err != nil {
		return false
	}
	type known struct {
		path, what string
		changed    time.Time
	}
	id := known{path, what, st.ModTime()}
	if yes, ok := asked.Load(id); ok {
		return yes.(bool)
	}
	ctx, cancel := context.WithTimeout(context.Background(), defaultStartTimeout)
	defer cancel()
	yes, err := question(ctx)
	if err == nil {
		asked.Store(id, yes)
	}
	return yes
}
