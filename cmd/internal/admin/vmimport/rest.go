package vmimport

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
)

// This file lists the settings of a libvirt domain that the import does not carry over.

// read are the elements of a libvirt domain that the import reads, each with the attributes that it
// reads. Everything else is listed as not carried over, so what libvirt adds one day is, too.
// ATTRIBUTE=A|B means that only these values are carried over, and =A|B those of the text. /**
// stands for all that is in the element.
const read = `
domain type id
domain/name
domain/uuid
domain/genid
domain/title
domain/description
domain/metadata/**
domain/memory unit
domain/currentMemory unit
domain/vcpu placement=static current
domain/os firmware
domain/os/type arch machine
domain/os/firmware/**
domain/os/loader readonly=yes type=pflash|rom secure format=raw
domain/os/nvram template templateFormat format type=file
domain/os/nvram/source file
domain/os/smbios mode=sysinfo|emulate
domain/os/kernel
domain/os/initrd
domain/os/cmdline
domain/os/boot dev=hd
domain/features
domain/features/acpi
domain/features/apic
domain/features/hyperv mode=custom
domain/features/hyperv/relaxed state=on
domain/features/hyperv/vapic state=on
domain/features/hyperv/spinlocks state=on retries
domain/features/hyperv/vpindex state=on
domain/features/hyperv/runtime state=on
domain/features/hyperv/synic state=on
domain/features/hyperv/stimer state=on
domain/features/hyperv/frequencies state=on
domain/features/hyperv/tlbflush state=on
domain/features/hyperv/ipi state=on
domain/cpu mode match=exact|minimum check migratable
domain/cpu/model fallback
domain/cpu/topology sockets cores threads dies=1 clusters=1
domain/cpu/feature/**
domain/clock offset=utc|localtime
domain/clock/timer name=hypervclock present=yes
domain/on_poweroff =destroy
domain/on_reboot =restart
domain/on_crash =destroy
domain/devices
domain/devices/disk type device
domain/devices/disk/driver name=qemu type
domain/devices/disk/source file dev index
domain/devices/disk/source/dataStore/**
domain/devices/disk/backingStore/**
domain/devices/disk/target dev bus
domain/devices/disk/boot order
domain/devices/disk/serial
domain/devices/disk/wwn
domain/devices/disk/readonly
domain/devices/disk/blockio logical_block_size=512 physical_block_size=512
domain/devices/controller type=scsi|sata|ide|fdc|virtio-serial index model ports vectors
domain/devices/interface type
domain/devices/interface/mac address
domain/devices/interface/source bridge network portid
domain/devices/interface/target dev
domain/devices/interface/model type
domain/devices/interface/address/**
domain/devices/interface/mtu size
domain/devices/interface/port isolated
domain/devices/interface/vlan/**
domain/devices/interface/link state
domain/devices/serial type=pty
domain/devices/serial/source path
domain/devices/serial/target type=isa-serial port
domain/devices/serial/target/model name=isa-serial
domain/devices/console type=pty tty
domain/devices/console/source path
domain/devices/console/target type=serial port
domain/devices/input type=mouse|keyboard bus=ps2
domain/devices/memballoon model=none
domain/devices/panic model=isa
domain/devices/watchdog model=i6300esb action
`

// named are the elements for which the import has a sentence of its own, as soon as there is one.
const named = `
domain/sysinfo domain/launchSecurity domain/memoryBacking domain/cputune domain/numatune domain/blkiotune domain/memtune domain/commandline/arg
domain/devices/graphics domain/devices/video domain/devices/hostdev domain/devices/filesystem domain/devices/tpm domain/devices/sound domain/devices/rng
domain/devices/watchdog domain/devices/shmem domain/devices/parallel domain/devices/smartcard domain/devices/vsock domain/devices/crypto
domain/devices/interface/virtualport domain/devices/interface/filterref domain/devices/interface/bandwidth
`

// hosts lists the elements of a domain that are no settings of the VM: libvirt makes them itself
// for the host that it runs on, or they place a device that the VM has elsewhere.
const hosts = `
domain/resource domain/seclabel domain/devices/emulator domain/devices/audio domain/devices/disk/address domain/devices/controller/address
domain/devices/controller/target domain/devices/serial/address domain/devices/input/address domain/devices/memballoon/address
`

// rule is one line of read. The attributes map to the values that are carried over, none for all.
type rule struct {
	attributes map[string][]string
	whole      bool
}

var rules = sync.OnceValue(func() map[string]rule {
	all := map[string]rule{"domain/commandline": {}}
	for line := range strings.Lines(strings.TrimSpace(read)) {
		words := strings.Fields(line)
		path, whole := strings.CutSuffix(words[0], "/**")
		r := rule{attributes: map[string][]string{}, whole: whole}
		for _, w := range words[1:] {
			name, values, some := strings.Cut(w, "=")
			r.attributes[name] = nil
			if some {
				r.attributes[name] = strings.Split(values, "|")
			}
		}
		all[path] = r
	}
	for path := range strings.FieldsSeq(named + hosts) {
		all[path] = rule{whole: true}
	}
	return all
})

// element is one of an XML text.
type element struct {
	XMLName  xml.Name
	Attrs    []xml.Attr `xml:",any,attr"`
	Text     string     `xml:",chardata"`
	Elements []element  `xml:",any"`
}

// rest lists everything of a domain that nothing else in this package reads or names.
func (m *Machine) rest(text string) error {
	var top element
	if err := xml.NewDecoder(strings.NewReader(text)).Decode(&top); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	m.restOf(&top, "domain", "")
	seen := map[string]bool{}
	m.Differs = slices.DeleteFunc(m.Differs, func(text string) bool {
		twice := seen[text]
		seen[text] = true
		return twice
	})
	return nil
}

// restOf looks at an element with a rule. of is the device that it belongs to, for people.
func (m *Machine) restOf(e *element, path, of string) {
	r := rules()[path]
	if r.whole {
		return
	}
	left := *e
	left.Elements = nil
	carried := func(name, value string) bool {
		values, ok := r.attributes[name]
		return ok && (values == nil || slices.Contains(values, strings.TrimSpace(value)))
	}
	left.Attrs = slices.DeleteFunc(slices.Clone(e.Attrs), func(a xml.Attr) bool {
		return a.Name.Space == "xmlns" || a.Name.Local == "xmlns" || carried(a.Name.Local, a.Value)
	})
	if _, ok := r.attributes[""]; !ok || carried("", e.Text) {
		left.Text = ""
	}
	if len(left.Attrs) > 0 || left.Text != "" {
		m.left(of, &left)
	}
	if of == "" && path != "domain" && path != "domain/devices" {
		of = e.XMLName.Local + ": "
	}
	for i := range e.Elements {
		k := &e.Elements[i]
		below, device := path+"/"+k.XMLName.Local, of
		switch below {
		case "domain/devices/disk":
			device = fmt.Sprintf("disk %.64s: ", k.find("target", "dev"))
		case "domain/devices/interface":
			device = fmt.Sprintf("network card %.64s: ", k.find("mac", "address"))
		}
		_, ok := rules()[below]
		switch {
		case k.XMLName.Local == "alias" && strings.HasPrefix(below, "domain/devices/"): // libvirt's name for it
		case below == "domain/devices/controller" && k.attribute("type") == "pci": // the places of cards are looked at
		case below == "domain/devices/channel" && k.find("target", "type") == "virtio": // named
		case ok:
			m.restOf(k, below, device)
		default:
			m.left(of, k)
		}
	}
}

// left lists an element.
func (m *Machine) left(of string, e *element) { m.differs("not carried over: %s%s", of, e) }

func (e *element) attribute(name string) string {
	for _, a := range e.Attrs {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}

func (e *element) find(child, attribute string) string {
	for i := range e.Elements {
		if e.Elements[i].XMLName.Local == child {
			return e.Elements[i].attribute(attribute)
		}
	}
	return ""
}

// String is the element in one line: iotune (total_iops_sec 100).
func (e *element) String() string {
	var b strings.Builder
	e.write(&b)
	return b.String()
}

func (e *element) write(b *strings.Builder) {
	b.WriteString(e.XMLName.Local)
	for _, a := range e.Attrs {
		fmt.Fprintf(b, " %s='%s'", a.Name.Local, a.Value)
	}
	if text := strings.Join(strings.Fields(e.Text), " "); text != "" {
		b.WriteString(" " + text)
	}
	separator, end := " (", ""
	for i := range e.Elements {
		if k := &e.Elements[i]; k.XMLName.Local != "alias" && k.XMLName.Local != "address" { // where libvirt has put it
			b.WriteString(separator)
			k.write(b)
			separator, end = ", ", ")"
		}
	}
	b.WriteString(end)
}
