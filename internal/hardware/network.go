package hardware

import (
	"crypto/rand"
	"net"
)

// LastCard stands for the number of a VM's last network card, in a request to remove that.
const LastCard = -1

// TestBridge leads nowhere. Each host makes it when a VM is on it.
const TestBridge = "colod-test"

// MakeMAC returns a random address with QEMU's prefix.
func MakeMAC() net.HardwareAddr {
	a := net.HardwareAddr{0x52, 0x54, 0, 0, 0, 0}
	_, _ = rand.Read(a[3:]) // never fails
	return a
}
