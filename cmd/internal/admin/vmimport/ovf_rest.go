package vmimport

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file warns the user of all settings in an OVF appliance that the import does not read, also
// those that a later standard or a vendor adds. An item is a piece of hardware in the description
// (ovf_hardware.go).

// These lists name what needs no warning, because the import reads it, or because it is only a
// label or an address.
var (
	readFields = strings.Fields(`resourcetype resourcesubtype instanceid elementname caption description name type device alias
		allocationunits virtualquantity virtualquantityunits parent address addressonparent busnumber hostresource bootorder
		automaticallocation connection macaddress linked num_of_sockets cpu_per_socket threads_per_cpu corespersocket slotInfo.pciSlotNumber`)
	readDiskAttributes = strings.Fields(`diskId fileRef parentRef capacity capacityAllocationUnits format populatedSize uuid boot disk-interface
		size actual_size volume-format volume-type disk-alias disk-description`)
	readSystemParts = strings.Fields("Info Name Description BiosType Machine")
	readVirtualBox  = strings.Fields("Hardware Platform Description MediaRegistry StorageControllers Firmware RTC Network Memory")
)

func (o *ovf) nameRest(of string, rest options) {
	for key, value := range rest {
		rest[key] = fmt.Sprintf("%.80s", value)
	}
	if len(rest) > 0 {
		o.differs("not carried over: %s: %s", of, rest)
	}
}

// nameItemRest lists the other settings of a piece of hardware that the VM gets.
func (o *ovf) nameItemRest(i item) {
	rest := options(maps.Clone(i))
	maps.DeleteFunc(rest, func(key, _ string) bool { return slices.Contains(readFields, key) })
	o.nameRest(i.name(), rest)
}

// nameVendorRest lists what oVirt and VirtualBox describe beside the sections, by its name.
func (o *ovf) nameVendorRest() {
	var left []string
	add := func(parent *element, read []string) {
		for i := range parent.Elements {
			e := &parent.Elements[i]
			if kind := e.kind(); !slices.Contains(read, kind) && !strings.Contains(kind, "Section") && !isTrue(e.attribute("required")) &&
				(strings.TrimSpace(e.Text) != "" || len(e.Attrs)+len(e.Elements) > 0) {
				left = append(left, kind)
			}
		}
	}
	add(o.system, readSystemParts)
	add(o.hardware, strings.Fields("Info System Item StorageItem EthernetPortItem Config ExtraConfig"))
	add(o.system.first("Machine"), readVirtualBox)
	add(o.system.first("Machine", "Hardware"), readVirtualBox)
	if slices.Sort(left); len(left) > 0 {
		o.differs("not carried over: the settings %s", strings.Join(slices.Compact(left), ", "))
	}
}

// checkDisk refuses a disk that is shared or not persistent, and lists its other attributes. entry
// may be nil.
func (o *ovf) checkDisk(target string, i item, items []item, entry *element) error {
	settings := maps.Clone(i)
	if at := slices.IndexFunc(items, func(c item) bool { return i["parent"] != "" && c.id() == i["parent"] }); at >= 0 {
		maps.Copy(settings, items[at])
	}
	for _, s := range o.hardware.all("ExtraConfig") { // as in a VMX file; which disk they are of is not looked up
		settings[s.attribute("key")] = s.attribute("value")
	}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if err := refuseVMwareDisk(target, key, settings[key]); err != nil {
			return err
		}
	}
	entry = cmp.Or(entry, &element{})
	kind := "" // of VirtualBox
	o.system.first("Machine").walk(func(e *element) {
		if id := entry.attribute("uuid"); id != "" && e.kind() == "HardDisk" && strings.Trim(e.attribute("uuid"), "{}") == id {
			kind = e.attribute("type")
		}
	})
	switch {
	case isTrue(entry.attribute("shareable")), kind == "Shareable":
		return refuseShared(target, "shareable")
	case kind == "Immutable":
		return refuseTransient(target, "Immutable")
	}
	rest := options{}
	for _, a := range entry.Attrs {
		if a.Name.Space != "xmlns" && a.Value != "" && a.Value != "false" && !slices.Contains(readDiskAttributes, a.Name.Local) {
			rest[a.Name.Local] = a.Value
		}
	}
	o.nameRest("disk "+target, rest)
	return nil
}
