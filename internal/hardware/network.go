package hardware

import (
	"crypto/rand"
	"net"
)

// LastCard stands for the number of a VM's last network card, in a request to remove that card.
const LastCard = -1

// TestBridge is the name of a bridge that leads nowhere. Each host makes the bridge when a VM is on
// it.
const TestBridge = "colod-test"

// ScopeMAC returns a key that two network cards must not share. Any other two bridges may lead to
// one network, so only TestBridge has addresses of its own. A restored VM can thus keep its
// original's MAC address.
func ScopeMAC(bridge string, mac net.HardwareAddr) string {
	if bridge == TestBridge {
		return mac.String() + " on " + TestBridge
	}
	return mac.String()
}

// ChooseSpareBridge returns the bridge of a VM on a host that the VM does not list, and that offers
// the bridge own. described is the bridge in the VM's settings. A VM on TestBridge stays on it.
func ChooseSpareBridge(described, own string) string {
	if described == TestBridge {
		return TestBridge
	}
	return own
}

// MakeMAC returns a random address with QEMU's prefix.
func MakeMAC() net.HardwareAddr {
	a := net.HardwareAddr{0x52, 0x54, 0, 0, 0, 0}
	_, _ = rand.Read(a[3:]) // never fails
	return a
}
