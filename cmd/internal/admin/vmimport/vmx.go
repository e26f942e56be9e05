package vmimport

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"colod/internal/util/lazyre"
	"colod/qmp/disk"
)

// This file reads the settings of a VM of VMware (a .vmx file) into a [Machine]. The type appliance
// finds the disks in that file's directory (appliance.go). differs and exposes add warnings for the
// user (machine.go and exposure.go).

// vmxLine is a setting: memsize = "2048". VMware writes quotes, and people leave them out.
var vmxLine = lazyre.New(`^\s*([A-Za-z0-9_.:+-]+)\s*=\s*(?:"([^"]*)"|([^"#]*?))\s*(?:#.*)?$`)

// vmx are the settings of one of VMware's VMs, by their names in small letters. What nobody has
// read at the end is not carried over.
type vmx struct {
	values map[string]string
	read   map[string]bool
}

func (v vmx) peek(key string) string { return v.values[key] }

func (v vmx) get(key string) string {
	v.read[key] = true
	return v.values[key]
}

// skip counts all settings with this beginning as read.
func (v vmx) skip(prefix string) {
	for key := range v.values {
		if strings.HasPrefix(key, prefix) {
			v.read[key] = true
		}
	}
}

func parseVMX(text []byte) (vmx, error) {
	plain, err := decodeText(text) // .encoding says which code page, and is ASCII itself
	if err != nil {
		return vmx{}, err
	}
	all := vmx{map[string]string{}, map[string]bool{}}
	for line := range strings.Lines(string(plain)) {
		if m := vmxLine().FindStringSubmatch(strings.TrimSpace(line)); m != nil {
			all.values[strings.ToLower(m[1])] = unescape(cmp.Or(m[2], m[3]))
		}
	}
	return all, nil
}

var escaped = lazyre.New(`\|[0-9A-Fa-f]{2}`)

// unescape reads VMware's form of a quote and other characters: |22.
func unescape(value string) string {
	return escaped().ReplaceAllStringFunc(value, func(s string) string {
		var b byte
		_, _ = fmt.Sscanf(s[1:], "%02x", &b) // they are digits
		return string(rune(b))
	})
}

// isVMX tells the settings of one of VMware's VMs by the first bytes of a file.
func isVMX(head []byte) bool {
	v, err := parseVMX(head)
	return err == nil && (v.get("virtualhw.version") != "" || v.get("config.version") != "" || v.get("memsize") != "" && v.get("guestos") != "")
}

// yes reads a boolean. VMware writes TRUE, and people who edit the file write other words too.
func (v vmx) yes(key string) bool { return isYes(v.get(key)) }

func isYes(value string) bool {
	return slices.Contains([]string{"true", "yes", "on", "1"}, strings.ToLower(value))
}

// address is the MAC address of a network card. The file may still have that of another
// addressType.
func (v vmx) address(card string) string {
	if kind := strings.ToLower(v.get(card + "addresstype")); kind == "generated" || kind == "vpx" {
		return cmp.Or(v.get(card+"generatedaddress"), v.get(card+"address"))
	}
	return cmp.Or(v.get(card+"address"), v.get(card+"generatedaddress"))
}

// vmxDevice is a disk or CD: scsi0:1.filename.
var vmxDevice = lazyre.New(`^(scsi|sata|ide|nvme)([0-9]+):([0-9]+)\.filename$`)

// FromVMX reads the settings of one of VMware's VMs (.vmx), whose disks are beside them. otherwise
// is the VM's name if they have none.
func FromVMX(text []byte, files *appliance, otherwise string) (*Machine, error) {
	v, err := parseVMX(text)
	if err != nil {
		return nil, fmt.Errorf("this is no VM of VMware: %w", err)
	}
	m := &Machine{SMP: 1, Type: "pc", Screen: true, foreign: true}
	m.call(cmp.Or(strings.TrimSpace(v.get("displayname")), otherwise))
	m.setDescription(v.get("annotation"))
	if err := m.fromVMX(v, files); err != nil {
		return nil, fmt.Errorf("VM %s of VMware: %w", m.Name, err)
	}
	return m, nil
}

func (m *Machine) fromVMX(v vmx, files *appliance) error {
	if v.get("checkpoint.vmstate") != "" {
		return errors.New("it is suspended, so its disks lack what is still in its memory: resume it in VMware, and shut it down")
	}
	if strings.HasPrefix(strings.ToLower(v.get("guestos")), "arm-") {
		return fmt.Errorf("its system is for ARM processors (%s), and colod runs x86_64 VMs only", v.get("guestos"))
	}
	if v.get("encryption.keysafe") != "" {
		return errors.New("it is encrypted: decrypt it in VMware, or export it as an appliance")
	}
	memory, err := amount(cmp.Or(v.get("memsize"), "32"), "MB") // as VMware has it
	if err != nil || memory == 0 {
		return fmt.Errorf("memsize: %q is no number of MiB", v.get("memsize"))
	}
	processors, err := number(cmp.Or(v.get("numvcpus"), "1"))
	if err != nil || processors == 0 || processors > 255 {
		return fmt.Errorf("numvcpus: %q is no number from 1 to 255", v.get("numvcpus"))
	}
	m.Memory, m.SMP = memory, int(processors)
	if m.UEFI = strings.EqualFold(v.get("firmware"), "efi"); m.UEFI {
		m.differs("%s", newVariables)
	}
	m.Windows = strings.HasPrefix(strings.ToLower(v.get("guestos")), "win")
	m.Local = m.Windows
	m.readVMXIdentity(v)
	m.leaveCPU("of its host")
	if err := m.vmxDisks(v, files); err != nil {
		return err
	}
	for i := range 10 {
		name := fmt.Sprintf("ethernet%d.", i)
		if v.yes(name + "present") {
			m.plug(v.address(name), cmp.Or(v.get(name+"networkname"), v.get(name+"connectiontype"), "unknown"))
			v.get(name + "virtualdev") // plug says what the card becomes
			if v.get(name+"startconnected") != "" && !v.yes(name+"startconnected") {
				m.exposes("the cable of network card %d is pulled in VMware, and is plugged in with colod", len(m.Cards))
			}
		}
	}
	if len(m.Cards) == 0 {
		return errors.New("there is no network card, and colod protects what a VM sends to a network: add one")
	}
	for _, n := range []struct {
		what  string
		there bool
	}{
		{"secure boot is not carried over: the firmware does not check what it boots", v.yes("uefi.secureboot.enabled")},
		{"the TPM is not carried over", v.yes("vtpm.present")},
		{"sound is not carried over", v.yes("sound.present")},
		{"devices of the host that are passed through are not carried over: no other host has them", v.yes("pcipassthru0.present")},
		{"shared folders are not carried over: let the VM mount a network file system", v.yes("sharedfolder0.present")},
	} {
		if n.there {
			m.differs("%s", n.what)
		}
	}
	m.nameVMXRest(v)
	return nil
}

// vmxBookkeeping matches settings that say nothing of the VM: what VMware notes for itself, and
// where it has put devices.
var vmxBookkeeping = lazyre.New(`^(\.encoding|config\.version|virtualhw\.|annotation|nvram|extendedconfigfile|uuid\.location|vc\.uuid|vm\.createdate|` +
	`cleanshutdown|softpoweroff|pcibridge\d|vmci0\.|hpet0\.|migrate\.|vmotion\.|toolsinstallmanager\.|guestos\.detailed|guestinfo\.detailed|` +
	`gui\.|monitor\.phys_bits_used|sched\.swap\.derivedname|numa\.autosize\.|vmxstats\.)|\.(pcislotnumber|generatedaddressoffset|redo)$|` +
	`^(scsi|sata|ide|nvme)\d+\.(present|virtualdev)$`)

// nameVMXRest lists the settings that nobody has read, one line for each device or group. Those of
// a device that is absent do not count.
func (m *Machine) nameVMXRest(v vmx) {
	groups := map[string]options{}
	for key, value := range v.values {
		group, name, _ := strings.Cut(key, ".")
		absent := v.peek(group+".present") != "" && !isYes(v.peek(group+".present"))
		if v.read[key] || absent || value == "" || vmxBookkeeping().MatchString(key) {
			continue
		}
		if groups[group] == nil {
			groups[group] = options{}
		}
		if group == "guestinfo" { // it often holds passwords for cloud-init
			value = "..."
		}
		groups[group][cmp.Or(name, group)] = fmt.Sprintf("%.80s", value)
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		m.differs("not carried over: %s: %s", group, groups[group])
	}
}

// refuseVMwareDisk refuses a disk by a setting of its own or of its controller. A VMX file and an
// appliance have the same words for them.
func refuseVMwareDisk(target, key, value string) error {
	setting, word := key+" = "+value, strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(value))
	switch name := strings.ToLower(key[strings.LastIndex(key, ".")+1:]); {
	case name == "sharing" && strings.HasSuffix(word, "multiwriter"),
		(name == "sharedbus" || name == "sharing") && (strings.HasPrefix(word, "physical") || strings.HasPrefix(word, "virtual")):
		return refuseShared(target, setting)
	case (name == "mode" || name == "diskmode") && strings.HasSuffix(word, "nonpersistent"):
		return refuseTransient(target, setting)
	}
	return nil
}

func (m *Machine) vmxDisks(v vmx, files *appliance) error {
	var all []source
	var names []string                               // as the VM has them
	buses := []string{"scsi", "sata", "nvme", "ide"} // as its firmware looks for something to boot
	var devices [][]string
	for key := range v.values {
		if d := vmxDevice().FindStringSubmatch(key); d != nil {
			devices = append(devices, d)
		}
	}
	slices.SortFunc(devices, func(x, y []string) int {
		return cmp.Or(cmp.Compare(slices.Index(buses, x[1]), slices.Index(buses, y[1])), cmp.Compare(len(x[2]), len(y[2])),
			cmp.Compare(x[2], y[2]), cmp.Compare(len(x[3]), len(y[3])), cmp.Compare(x[3], y[3]))
	})
	boot := strings.Split(strings.ToLower(strings.ReplaceAll(v.get("bios.hddorder"), " ", "")), ",")
	for _, d := range devices {
		key := d[0]
		name, prefix := v.get(key), strings.TrimSuffix(key, "filename")
		if v.get(prefix+"present") != "" && !v.yes(prefix+"present") || name == "" {
			continue
		}
		target := strings.TrimSuffix(prefix, ".")
		if kind := strings.ToLower(v.get(prefix + "devicetype")); strings.Contains(kind, "cdrom") || strings.EqualFold(path.Ext(name), ".iso") {
			if kind == "cdrom-image" || !strings.Contains(kind, "cdrom") {
				m.differs("CD %s is not carried over: give its image with --cdrom (%s)", target, name)
			} else {
				m.differs("CD %s is not carried over: it is the host's drive", target)
			}
			v.skip(prefix)
			continue
		}
		if len(all) == disk.MaxDisks {
			return errManyDisks
		}
		for _, key := range []string{prefix + "sharing", prefix + "mode", d[1] + d[2] + ".sharedbus"} {
			if err := refuseVMwareDisk(target, key, v.peek(key)); err != nil {
				return err
			}
		}
		k := source{Target: target, bus: d[1], boot: uint(slices.Index(boot, target) + 1)}
		var err error
		if k.Source, err = m.beside(files, name, target); err != nil {
			return fmt.Errorf("disk %s: %w", target, err)
		}
		if d[1] == "nvme" {
			k.Was = "nvme" + d[2] + "n1"
		}
		for i, other := range all {
			if other.Source == k.Source {
				return twice(names[i], other.Target, name, target, k.Source)
			}
		}
		all, names = append(all, k), append(names, name)
	}
	if len(all) == 0 {
		return errors.New("there is no disk to boot from")
	}
	m.bus(bootFirst(all), false)
	return nil
}

// twice refuses two disks with one file: on their old host they had the same name on different
// datastores.
func twice(name, target, other, otherTarget, file string) error {
	if !strings.ContainsAny(other, `/\`) { // that is the one which is there
		name, target, other, otherTarget = other, otherTarget, name, target
	}
	return fmt.Errorf("disk %s (%s) is missing: %s is disk %s (%s). Copy the missing one next to it under another name, and write that "+
		"name into the VMX file", otherTarget, other, file, target, name)
}

// beside finds the disk that a VM names. A VM that was copied names disks where they were on its
// old host, so those are looked for beside it.
func (m *Machine) beside(files *appliance, name, target string) (string, error) {
	short := path.Base(strings.ReplaceAll(name, `\`, "/"))
	if f, err := files.find(name); err == nil {
		return f.path, nil
	}
	f, err := files.find(short)
	if err == nil {
		m.differs("disk %s is %s, where the VM names %s", target, f.path, name)
	}
	return f.path, err
}
