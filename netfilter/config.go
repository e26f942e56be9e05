package netfilter

import (
	"errors"
	"fmt"
	"strings"
)

// Config describes the path of one network card of a VM: the devices and tc filters between its tap
// and the bridge. All devices are those of the network namespace of the thread that calls Open.
type Config struct {
	// Bridge is the bridge which clients are reached by. It must exist; nothing of it is changed
	// but for one port more.
	Bridge string
	// Tap is the VM's tap. If it does not exist, a persistent one is made: virtio-net header, one
	// queue, for QEMU's `-netdev tap,ifname=NAME,script=no,downscript=no,vhost=off`.
	Tap string
	// Uplink is the name of the device by which frames come from and go to the bridge. The bridge's
	// port is named Uplink + "br", so that Uplink has at most 13 characters.
	Uplink string
	// MTU in bytes of tap and uplink; 0 means the bridge's. The bridge's port has the bridge's own
	// if that is larger: a smaller one would lower the bridge's.
	MTU int
	// VLANs are the VM's VLANs on a VLAN-aware bridge. Empty leaves them to the bridge, or as the
	// VM's tap had them.
	VLANs []VLAN
	// Isolated separates the VM from other isolated ports of the bridge.
	Isolated bool
	// Owner is the name under which devices are marked (by their alias) and found again, such as
	// the VM's name: 1 to 200 printable characters.
	Owner string
	// Dir holds the path's lock and its journal of changes to undo (journal_linux.go); empty means
	// DefaultDir.
	Dir string
	// Running allows a tap which is not ours and has a reader: the VM is running already. The tap
	// must not be the port of a bridge.
	Running bool
	// FromBridge allows such a tap to be a port of Bridge: the tap is taken out of the bridge, and
	// the path begins in mode Pass, in which the kernel forwards all frames, so that the VM's
	// connections continue. Remove and HandOver make the tap a port again.
	FromBridge bool
}

// VLAN is one VLAN of a VM, or several in a row.
type VLAN struct {
	First, Last int
	Untagged    bool // the VM's frames without a tag belong to this VLAN
}

// PortName is the name of the bridge's port.
func (c Config) PortName() string { return c.Uplink + "br" }

// maxName is the longest name of a device (IFNAMSIZ without the end).
const maxName = 15

// Check says what is wrong with a configuration by itself.
func (c Config) Check() error {
	var errs []error
	names := []struct{ key, name string }{{"bridge", c.Bridge}, {"tap", c.Tap}, {"uplink", c.Uplink}}
	for i, n := range names {
		limit := maxName
		if n.key == "uplink" {
			limit = maxName - len("br")
		}
		switch {
		case n.name == "":
			errs = append(errs, fmt.Errorf("no name of the %s is given", n.key))
		case len(n.name) > limit:
			errs = append(errs, fmt.Errorf("%s %q: the name has %d characters, at most %d are possible", n.key, n.name, len(n.name), limit))
		case strings.ContainsAny(n.name, "/:% \t\n") || n.name == "." || n.name == "..":
			errs = append(errs, fmt.Errorf("%s %q: no name of a network device", n.key, n.name))
		}
		for _, o := range names[:i] {
			if n.name != "" && (o.name == n.name || o.name == c.PortName()) {
				errs = append(errs, fmt.Errorf("%s and %s have the same name %q", o.key, n.key, n.name))
			}
		}
	}
	if c.MTU != 0 && (c.MTU < 576 || c.MTU > maxMTU) {
		errs = append(errs, fmt.Errorf("MTU %d is not between 576 and 65521", c.MTU))
	}
	if c.Owner == "" || len(c.Owner) > 200 || strings.ContainsFunc(c.Owner, func(r rune) bool { return r <= ' ' || r == ':' || r == 0x7f }) {
		errs = append(errs, fmt.Errorf("owner %q: 1 to 200 characters without spaces and colons are possible", c.Owner))
	}
	if err := errors.Join(errs...); err != nil {
		return &Error{Op: "check", Device: "path " + c.Tap, Err: err}
	}
	return nil
}

// maxMTU is the largest that a tap takes.
const maxMTU = 65521
