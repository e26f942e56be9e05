package vmimport

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"colod/internal/hardware"
	"colod/internal/util/lazyre"
)

// This file reads the processors, memory and network cards in the description of an OVF appliance.
// A deployment option is one of several sizes in which the appliance is offered (ovf.go). differs
// and exposes add warnings for the user (machine.go and exposure.go).

// maxItems bounds the pieces of hardware of an appliance, with all its sizes. Large ones have 100.
const maxItems = 10_000

// item is a piece of hardware: the texts of its elements, by their names in small letters.
type item map[string]string

func itemOf(e *element) item {
	i := item{}
	for n := range e.Elements {
		k := &e.Elements[n]
		if name, text := strings.ToLower(k.XMLName.Local), strings.TrimSpace(k.Text); text != "" && i[name] == "" {
			i[name] = text
		} else if key := k.attribute("key"); key != "" { // vmw:Config
			i[key] = k.attribute("value")
		}
	}
	return i
}

func (i item) kind() string { return i["resourcetype"] }
func (i item) id() string   { return i["instanceid"] }

// name is what people call the item.
func (i item) name() string {
	return cmp.Or(i["elementname"], i["caption"], i["resourcesubtype"], i["type"], "hardware of kind "+i.kind())
}

// Kinds of hardware, as the standard numbers them (CIM_ResourceAllocationSettingData.ResourceType).
const (
	kindOther       = "1"
	kindProcessor   = "3"
	kindMemory      = "4"
	kindIDE         = "5"
	kindSCSI        = "6"
	kindEthernet    = "10"
	kindOtherCard   = "11"
	kindFloppy      = "14"
	kindCD          = "15"
	kindDVD         = "16"
	kindDisk        = "17"
	kindExtent      = "19"
	kindStorage     = "20" // SATA, or NVMe
	kindSerial      = "21"
	kindScreen      = "24"
	kindLogicalDisk = "31"
	kindVolume      = "32"
)

// isDisk reports whether the item is a disk of the VM.
func (i item) isDisk() bool {
	switch i.kind() {
	case kindExtent, kindLogicalDisk, kindVolume:
		return i["hostresource"] != "" || i["virtualquantity"] != ""
	}
	return i.kind() == kindDisk
}

// items returns the hardware of the chosen deployment option, in the order of the description.
//
// Items with one InstanceID are combined, and later elements replace earlier ones. Items with
// ovf:bound only mark the ends of a range. Its lower end is used if there is no normal item.
func (o *ovf) items() ([]item, error) {
	var all, lowest []item
	at, optional := map[string]int{}, map[string]bool{} // by InstanceID
	count := 0
	for n := range o.hardware.Elements {
		e := &o.hardware.Elements[n]
		if kind := e.kind(); kind != "Item" && kind != "StorageItem" && kind != "EthernetPortItem" {
			continue
		}
		if count++; count > maxItems {
			return nil, fmt.Errorf("its description has more than %d pieces of hardware: import its disk image", maxItems)
		}
		i, bound := itemOf(e), strings.TrimSpace(e.attribute("bound"))
		if !o.applies(e) || bound == "max" || len(i) == 0 {
			continue
		}
		if bound == "min" {
			lowest = append(lowest, i)
			continue
		}
		// Some tools give two devices one InstanceID by mistake. Neither may be lost.
		before, seen := at[i.id()]
		forOption := e.attribute("configuration") != ""
		if seen && i.id() != "" && (i.kind() == "" || i.kind() == all[before].kind() && (forOption || optional[i.id()])) {
			maps.Copy(all[before], i)
			continue
		}
		at[i.id()], optional[i.id()], all = len(all), forOption, append(all, i)
	}
	// In front, so that a normal item with another InstanceID overrules them.
	lowest = slices.DeleteFunc(lowest, func(i item) bool { return i.kind() != kindProcessor && i.kind() != kindMemory })
	lowest = slices.DeleteFunc(lowest, func(i item) bool { n, ok := at[i.id()]; return ok && all[n].kind() == i.kind() })
	return append(lowest, all...), nil
}

// readHardware reads all but the disks.
func (o *ovf) readHardware(items []item) error {
	adapters := slices.DeleteFunc(o.system.all("Machine", "Hardware", "Network", "Adapter"), func(a *element) bool {
		return !isTrue(a.attribute("enabled"))
	})
	hasSerial := false
	for _, i := range items {
		var err error
		switch kind := i.kind(); {
		case kind == kindProcessor:
			err = o.readProcessors(i)
		case kind == kindMemory:
			err = o.readMemory(i)
		case kind == kindEthernet, kind == kindOtherCard:
			o.readCard(i, adapters)
		case kind == kindCD, kind == kindDVD:
			if i["hostresource"] != "" {
				o.differs("CD %s is not carried over: give its image with --cdrom", i.name())
			}
		case kind == kindScreen, i["type"] == "video": // oVirt has a screen of kind 20; every appliance gets one
		case i.isDisk(), kind == kindFloppy && i["hostresource"] == "", kind == kindOther && i["resourcesubtype"] == "vmware.vmci":
		case kind == kindIDE, kind == kindSCSI, kind == kindStorage:
		case kind == kindSerial && !hasSerial: // every VM has one
			hasSerial = true
		default:
			o.differs("not carried over: %s", i.name())
			continue
		}
		if err != nil {
			return err
		}
		o.nameItemRest(i)
	}
	if o.Memory == 0 {
		return errors.New("its description does not give its memory size")
	}
	if len(o.Cards) == 0 {
		o.Cards = []Card{{MAC: hardware.MakeMAC(), PCI: "03.0", other: true}}
		o.differs("the appliance has no network card, and the VM gets one")
	}
	return nil
}

func (o *ovf) readProcessors(i item) error {
	factors := []string{i["virtualquantity"]}
	if i["num_of_sockets"] != "" { // oVirt
		factors = []string{i["num_of_sockets"], cmp.Or(i["cpu_per_socket"], "1"), cmp.Or(i["threads_per_cpu"], "1")}
	} else if factors[0] == "" { // it only reserves processor time
		return nil
	}
	total := int64(1)
	for _, text := range factors {
		n, err := number(text)
		if total *= n; err != nil || n == 0 || n > 255 || total > 255 {
			return fmt.Errorf("processors: %q is no number from 1 to 255", strings.Join(factors, " * "))
		}
	}
	o.SMP = int(total)
	if cores, _ := number(i["corespersocket"]); cores > 0 { // VMware
		o.setTopology(int(total/cores), 1)
	} else if len(factors) > 1 {
		sockets, _ := number(factors[0]) // both were read above
		threads, _ := number(factors[2])
		o.setTopology(int(sockets), int(threads))
	}
	return nil
}

func (o *ovf) readMemory(i item) error {
	quantity, unit := cmp.Or(i["virtualquantity"], i["reservation"]), cmp.Or(i.unit(), "MB")
	n, err := amount(quantity, unit)
	if err != nil || n < 1<<20 {
		return fmt.Errorf("memory: %q %s is no amount of memory", quantity, unit)
	}
	o.Memory = (n + 1<<20 - 1) >> 20 << 20
	return nil
}

// unit is that of the item's quantity of bytes. VirtualQuantityUnits may also be "count".
func (i item) unit() string {
	if own := i["virtualquantityunits"]; i["virtualquantity"] != "" && strings.Contains(strings.ToLower(own), "byte") {
		return own
	}
	return i["allocationunits"]
}

// readCard adds a network card. VirtualBox has the MAC addresses in its own list of adapters.
func (o *ovf) readCard(i item, adapters []*element) {
	address := cmp.Or(i["macaddress"], i["address"])
	if at := len(o.Cards); at < len(adapters) {
		address = cmp.Or(adapters[at].attribute("MACAddress"), address)
	}
	o.plug(address, cmp.Or(i["connection"], "unknown"))
	if connected := cmp.Or(i["linked"], i["automaticallocation"], "true"); !isTrue(connected) {
		o.exposes("the cable of network card %d is pulled in the appliance, and is plugged in with colod", len(o.Cards))
	}
}

// plug gives the VM the next network card that it has had under another hypervisor.
func (m *Machine) plug(address, network string) {
	at := len(m.Cards)
	k := Card{MAC: hardware.MakeMAC(), other: true}
	if address = strings.TrimSpace(address); len(address) == 12 { // without colons
		address = address[:4] + "." + address[4:8] + "." + address[8:]
	}
	if a, err := net.ParseMAC(address); err == nil && len(a) == 6 && a[0]&1 == 0 && [6]byte(a) != [6]byte{} {
		k.MAC = a
	} else {
		m.differs("network card %d has a new MAC address", at+1)
	}
	if slices.Contains(privateNetworks, strings.ToLower(network)) {
		m.exposes("network card %d leaves the private network %q", at+1, network)
	}
	if at < 8 {
		k.PCI = fmt.Sprintf("%02x.0", 3+at)
	}
	if m.Windows {
		m.differs("network card %d, in the network %q, joins a bridge of the host", at+1, network)
	} else {
		m.differs("network card %d, in the network %q, joins a bridge of the host and becomes virtio: in most Linux systems it is ens%d, so "+
			"check the VM's network configuration", at+1, network, 3+at)
	}
	m.Cards = append(m.Cards, k)
}

// unitWords are the factors of units that are written as words. Tools mean powers of two by all of
// them.
var unitWords = map[string]int64{
	"": 1, "byte": 1, "bytes": 1, "kilobyte": 1 << 10, "kilobytes": 1 << 10, "kb": 1 << 10, "kib": 1 << 10,
	"megabyte": 1 << 20, "megabytes": 1 << 20, "mb": 1 << 20, "mib": 1 << 20,
	"gigabyte": 1 << 30, "gigabytes": 1 << 30, "gb": 1 << 30, "gib": 1 << 30,
}

// unitFactor is a factor of a programmatic unit (DMTF DSP0004, annex C): 1024, 2^20 or 10^6.
var unitFactor = lazyre.New(`^([1-9]\d{0,14})(?:\^(\d{1,2}))?$`)

// amount is a number of bytes. Units are those of the standard, such as byte * 2^20, or words.
func amount(quantity, unit string) (int64, error) {
	const most = 1 << 50
	n, err := number(quantity)
	if err != nil {
		return 0, err
	}
	noSize := fmt.Errorf("%s %s is no size", quantity, unit)
	parts := strings.Split(strings.ToLower(strings.Join(strings.Fields(unit), "")), "*")
	factor, ok := unitWords[parts[0]]
	if !ok {
		return 0, noSize
	}
	for _, part := range parts[1:] {
		m := unitFactor().FindStringSubmatch(part)
		if m == nil {
			return 0, noSize
		}
		base, _ := number(m[1]) // they are digits
		for power, _ := number(cmp.Or(m[2], "1")); power > 0; power-- {
			if factor > most/base {
				return 0, noSize
			}
			factor *= base
		}
	}
	if n > most/factor {
		return 0, noSize
	}
	return n * factor, nil
}
