package vmimport

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// colod connects each network card to its bridge, and filters nothing. So an import refuses a VM
// that its hypervisor shields from the network, unless the user accepts that with a flag.

// exposes notes a difference by which more of the network reaches the VM, or the reverse.
func (m *Machine) exposes(format string, args ...any) {
	m.differs(format, args...)
	m.exposures = append(m.exposures, m.Differs[len(m.Differs)-1])
}

// privateNetworks are what VMware and VirtualBox call networks that the LAN does not reach.
var privateNetworks = []string{"nat", "natnetwork", "hostonly", "hostonlynetwork", "internal", "custom", "pvn"}

// needsBridge reports whether a card may not join the host's usual bridge unasked. In libvirt and
// Proxmox VE, a card without a bridge is usually behind NAT. Other hypervisors name no bridges, and
// a VM has several cards to keep networks apart.
func (m *Machine) needsBridge(k Card) bool {
	if m.onlyImage || m.isNew {
		return false
	}
	return k.Bridge == "" && (!m.foreign || len(m.Cards) > 1)
}

func (o *Options) rejectExposure(m *Machine) error {
	if at := slices.IndexFunc(m.Cards, m.needsBridge); at >= 0 && o.Bridge == "" {
		return fmt.Errorf("network card %d may be in a private network now, so colod does not choose its bridge: "+
			"name it with --bridge br0, or one for each card with --bridge br0,br1", at+1)
	}
	if len(m.exposures) == 0 || o.AllowExposure {
		return nil
	}
	return fmt.Errorf("the VM would be more exposed to the network than it is now: %s. Set up a firewall inside the VM, or remove a card that it does not need. "+
		"To continue, add --allow-exposure", strings.Join(m.exposures, "; "))
}

// isProxmoxTrue reads a switch as Proxmox VE does.
func isProxmoxTrue(value string) bool {
	return slices.Contains([]string{"1", "on", "yes", "true"}, strings.ToLower(value))
}

// isFirewallEnabled reads a VM's firewall file of Proxmox VE. Its web page sets firewall=1 on every
// new card, which filters nothing until this file enables the firewall.
func isFirewallEnabled(text []byte) (enabled bool) {
	section := ""
	for line := range strings.Lines(strings.ToLower(string(text))) {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "[") {
			section = line
		} else if value, is := strings.CutPrefix(line, "enable:"); is && section == "[options]" {
			enabled = isProxmoxTrue(strings.TrimSpace(value))
		}
	}
	return enabled
}

// noteFirewall notes that the cards with firewall=1 lose a firewall. state says what is known of it.
func (m *Machine) noteFirewall(state string) {
	if len(m.firewalled) > 0 {
		m.exposes("the firewall of Proxmox VE for %s is not carried over, and %s", strings.Join(m.firewalled, " and "), state)
	}
}

// readFirewall looks for the VM's firewall in dir, which is /etc/pve. Without the VM's number, the
// file of any VM may be the right one.
func (m *Machine) readFirewall(dir, id string) {
	if _, err := os.Stat(dir); err != nil {
		m.noteFirewall("it may be enabled: this host has no " + dir + " that shows it")
		return
	}
	dir = filepath.Join(dir, "firewall")
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.noteFirewall("it may be enabled: " + err.Error())
		return
	}
	for _, f := range files {
		of, isFirewall := strings.CutSuffix(f.Name(), ".fw")
		if !isFirewall || parseProxmoxID(of) == "" || id != "" && of != id {
			continue
		}
		path := filepath.Join(dir, f.Name())
		switch text, err := os.ReadFile(path); {
		case err != nil:
			m.noteFirewall("it may be enabled: " + err.Error())
		case !isFirewallEnabled(text):
			continue
		case id == "":
			m.noteFirewall("it may be enabled: name the VM's file, such as /etc/pve/qemu-server/100.conf, so that colod knows its number")
		default:
			m.noteFirewall(path + " enables it")
		}
		return
	}
}
