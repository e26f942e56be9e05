package vmimport

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/site/placement"
	"colod/internal/util/lazyre"
	"colod/internal/util/usertext"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file writes the [Machine] that an import has read as an entry of colod.yaml.

// Place is where a VM is to run: what a [Machine] does not say itself.
type Place struct {
	Hosts  []config.PairNode
	Bridge string   // of network cards for which the machine names none
	Taps   []string // one for each network card
	// The program that runs it, and its environment, if they are not the usual ones.
	QEMU string
	Env  map[string]string
}

// Describe writes the entry for the list pairs in colod.yaml, and checks it as colod does when it
// reads the file.
func (m *Machine) Describe(at Place) (string, error) {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("name: %s", word(m.Name))
	if m.description != "" {
		line("description: %s", word(m.description))
	}
	line("nodes:")
	for _, n := range at.Hosts {
		paths := ""
		if len(n.Paths) > 0 {
			paths = ", paths: " + list(n.Paths)
		}
		line("  - {name: %s, address: %s%s}", word(n.Name), word(n.Address), paths)
	}
	first, next := "  ", "  "
	if len(m.Cards) > 1 {
		line("networks:")
		first, next = "  - ", "    "
	} else {
		line("network:")
	}
	for i := range m.Cards {
		k := &m.Cards[i]
		line("%sbridge: %s", first, word(cmp.Or(k.Bridge, at.Bridge)))
		line("%stap: %s", next, word(at.Taps[i]))
		line("%smac: %s", next, word(k.MAC.String()))
		if k.Model != "" {
			line("%smodel: %s", next, word(k.Model))
		}
		if k.PCI != "" {
			line("%spci: %s", next, word(k.PCI))
		}
		if k.MTU != 0 {
			line("%smtu: %d", next, k.MTU)
		}
		if k.VLAN != "" {
			line("%svlan: %s", next, k.VLAN)
		}
		if k.Isolated {
			line("%sisolated: true", next)
		}
	}
	line("vm:")
	if at.QEMU != "" {
		line("  qemu: %s", word(at.QEMU))
	}
	if len(at.Env) > 0 {
		line("  env:")
	}
	for _, name := range slices.Sorted(maps.Keys(at.Env)) {
		line("    %s: %s", word(name), word(at.Env[name]))
	}
	line("  machine: %s", word(m.Type))
	cpu := m.CPU
	if m.Windows {
		cpu = cmp.Or(cpu, placement.OldCPU) + hyperV
	}
	if cpu != "" {
		line("  cpu: %s", word(cpu))
	}
	line("  smp: %d", m.SMP)
	line("  memory: %dM", m.Memory>>20)
	if m.UEFI {
		line("  firmware: uefi")
	}
	for _, d := range m.NVRAM {
		line("  nvram: %s", word(d.Path))
	}
	for _, k := range [][2]string{{"kernel", m.Kernel}, {"initrd", m.Initrd}, {"append", m.Append}} {
		if k[1] != "" {
			line("  %s: %s", k[0], word(k[1]))
		}
	}
	if m.Agent {
		line("  agent: true")
	}
	if m.Bus != "" && m.Bus != disk.Virtio {
		line("  disk_bus: %s", word(string(m.Bus)))
	}
	if m.Screen || m.Windows {
		line("  screen: true")
	}
	if m.Windows {
		line("  grace: %s", windowsGrace)
	}
	line("  on_crash: reboot")
	if args := m.listArgs(); len(args) > 0 {
		line("  args: %s", list(args))
	}
	if m.start != (config.Start{}) {
		line("start: {order: %d, delay: %ds}", m.start.Order, m.start.Delay.D()/time.Second)
	}
	if len(m.Disks) > 0 {
		line("disks:")
	}
	for _, d := range m.Disks {
		line("  - path: %s", word(d.Path))
		line("    format: qcow2")
		line("    size: %s", usertext.FormatExactSize(uint64(d.Size)))
		if d.Serial != "" {
			line("    serial: %s", word(d.Serial))
		}
		if d.WWN != "" {
			line("    wwn: %s", word(d.WWN))
		}
	}
	if len(m.CDROMs) > 0 {
		line("cdroms:")
	}
	for _, d := range m.CDROMs {
		line("  - %s", word(d.Path))
	}
	if _, err := config.CheckPair("description of VM "+m.Name, []byte(b.String())); err != nil {
		return "", err
	}
	// As an item of the list pairs.
	var item strings.Builder
	for i, l := range strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n") {
		item.WriteString(map[bool]string{true: "  - ", false: "    "}[i == 0] + l + "\n")
	}
	return item.String(), nil
}

// listArgs returns what the VM needs of QEMU besides the keys of its entry.
func (m *Machine) listArgs() (args []string) {
	args = m.listIdentityArgs()
	if m.Local {
		args = append(args, "-rtc", "base=localtime")
	}
	if m.getsEntropyDevice() {
		args = append(args, "-device", qmp.EntropyDevice)
	}
	if m.display != "" {
		args = append(args, "-device", m.display)
	}
	return args
}

// plainWord needs no quotes in any version of YAML.
var plainWord = lazyre.New(`^[A-Za-z/][A-Za-z0-9._/-]*$`)

// word is a YAML string, in quotes where it may be taken for something else: JSON's are YAML's.
func word(s string) string {
	switch strings.ToLower(s) {
	case "y", "n", "yes", "no", "on", "off", "true", "false", "null":
	default:
		if plainWord().MatchString(s) {
			return s
		}
	}
	b, _ := json.Marshal(s) // a string always can be
	return string(b)
}

func list(all []string) string {
	quoted := make([]string, len(all))
	for i, s := range all {
		quoted[i] = word(s)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
