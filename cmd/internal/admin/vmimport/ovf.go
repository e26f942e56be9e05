package vmimport

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// This file reads the description of an appliance, a VM that was exported in the Open
// Virtualization Format (OVF), into a [Machine]. The description is a tree of XML elements
// (ovf_tree.go). ovf_hardware.go and ovf_disks.go read the hardware, and differs adds a warning for
// the user.

// maxText bounds each description of a VM.
const maxText = 4 << 20

// ovf is the VM of an appliance while its description is read.
type ovf struct {
	*Machine
	files    *appliance
	envelope *element
	system   *element // the VirtualSystem
	hardware *element // its VirtualHardwareSection
	// scopes are the envelope, the collections that hold the system, and the system. Each has
	// sections.
	scopes []*element
	choice string // the deployment option that the VM gets
	images []diskFiles
}

// FromOVF reads the description of an appliance, whose disks are among files. otherwise is the VM's
// name if the description has none.
func FromOVF(text []byte, files *appliance, otherwise string) (*Machine, error) {
	envelope, err := parseEnvelope(text)
	if err != nil {
		return nil, err
	}
	o := &ovf{Machine: &Machine{SMP: 1, Type: "pc", Screen: true, foreign: true, otherBoot: true}, files: files, envelope: envelope}
	if err := o.findSystem(); err != nil {
		return nil, err
	}
	o.call(cmp.Or(o.system.text("Name"), o.system.attribute("id"), otherwise))
	o.setDescription(cmp.Or(o.system.text("AnnotationSection", "Annotation"), o.system.text("Description"))) // the second is oVirt's
	if err := o.readSystem(); err != nil {
		return nil, fmt.Errorf("appliance %s: %w", o.Name, err)
	}
	o.prepare = o.unpack
	return o.Machine, nil
}

// findSystem finds the only VM, however deep collections are nested.
func (o *ovf) findSystem() error {
	var names []string
	o.envelope.walk(func(e *element) {
		if e.kind() == "VirtualSystem" {
			o.system, names = e, append(names, cmp.Or(e.text("Name"), e.attribute("id")))
		}
	})
	switch {
	case len(names) == 0:
		return errors.New("the appliance describes no VM (VirtualSystem): import its disk image")
	case len(names) > 1:
		return fmt.Errorf("the appliance holds several VMs (%s): export them one at a time", strings.Join(names, ", "))
	}
	o.envelope.walk(func(e *element) {
		if e == o.envelope || e == o.system || e.kind() == "VirtualSystemCollection" {
			o.scopes = append(o.scopes, e)
		}
	})
	return nil
}

func (o *ovf) readSystem() error {
	if len(o.sections("EncryptionSection")) > 0 {
		return errors.New("its files are encrypted (EncryptionSection): export it again without encryption")
	}
	if err := o.readOperatingSystem(); err != nil {
		return err
	}
	o.chooseOption()
	if err := o.chooseHardware(); err != nil {
		return err
	}
	items, err := o.items()
	if err != nil {
		return err
	}
	if err := o.readHardware(items); err != nil {
		return err
	}
	if err := o.disks(items); err != nil {
		return err
	}
	o.readFirmware()
	o.nameSections()
	o.nameVendorRest()
	o.leaveCPU("of its host")
	return nil
}

// sections returns the elements at the end of a path in all scopes.
func (o *ovf) sections(path ...string) (all []*element) {
	for _, scope := range o.scopes {
		all = append(all, scope.all(path...)...)
	}
	return all
}

// windowsTypes are the versions of Windows since NT in CIM_OperatingSystem.OSType.
var windowsTypes = strings.Fields("18 58 67 69 70 71 72 73 74 75 76 77 103 105 111 112 113 114 115 116")

func (o *ovf) readOperatingSystem() error {
	section := o.system.first("OperatingSystemSection")
	vendorType := strings.ToLower(cmp.Or(section.attribute("osType"), section.text("OSType")))
	if strings.HasPrefix(vendorType, "arm-") || strings.HasSuffix(vendorType, "_arm64") {
		return fmt.Errorf("its system is for ARM processors (%s), and colod runs x86_64 VMs only", vendorType)
	}
	description := strings.ToLower(section.text("Description"))
	o.Windows = strings.HasPrefix(vendorType, "win") || strings.Contains(description, "windows") ||
		vendorType == "" && description == "" && slices.Contains(windowsTypes, section.attribute("id"))
	return nil
}

// chooseOption takes the appliance's default size, or else its first one.
func (o *ovf) chooseOption() {
	var names []string
	for i, c := range o.sections("DeploymentOptionSection", "Configuration") {
		if names = append(names, c.attribute("id")); i == 0 || isTrue(c.attribute("default")) {
			o.choice = c.attribute("id")
		}
	}
	if len(names) > 1 {
		o.differs("the appliance is offered in the sizes %s: the VM gets %s; set vm.smp and vm.memory for another one",
			strings.Join(names, ", "), o.choice)
	}
}

// applies reports whether an element belongs to the chosen deployment option.
func (o *ovf) applies(e *element) bool {
	options := strings.Fields(e.attribute("configuration"))
	return len(options) == 0 || slices.Contains(options, o.choice)
}

// chooseHardware takes the hardware for KVM if the appliance describes that of several hypervisors.
func (o *ovf) chooseHardware() error {
	all := o.system.all("VirtualHardwareSection")
	if len(all) == 0 {
		return errors.New("its description has no hardware (VirtualHardwareSection)")
	}
	at := max(0, slices.IndexFunc(all, func(h *element) bool {
		family := strings.ToLower(h.text("System", "VirtualSystemType"))
		return strings.Contains(family, "kvm") || strings.Contains(family, "qemu")
	}))
	if o.hardware = all[at]; len(all) > 1 {
		o.differs("the appliance describes its hardware for %d hypervisors: the VM gets that of number %d", len(all), at+1)
	}
	return nil
}

// property is the default of a setting that the appliance asks for when it is deployed.
func (o *ovf) property(key string) (value string) {
	for _, product := range o.sections("ProductSection") {
		for _, p := range append(product.all("Property"), product.all("Category", "Property")...) {
			full := strings.Trim(product.attribute("class")+"."+p.attribute("key")+"."+product.attribute("instance"), ".")
			if key != full && key != p.attribute("key") {
				continue
			}
			value = cmp.Or(p.attribute("value"), value)
			for _, v := range p.all("Value") {
				if o.applies(v) {
					value = v.attribute("value")
				}
			}
		}
	}
	return value
}

// readFirmware reads firmware and clock, which only vendors' extensions describe. An appliance may
// have those of several vendors, so one that says nothing does not overrule another.
func (o *ovf) readFirmware() {
	firmware, secure := "", false
	vbox := o.system.first("Machine")
	if hardware := vbox.first("Hardware"); len(hardware.Elements) > 0 {
		// VirtualBox leaves its defaults out: BIOS and local time. Since 7.1 the clock is in
		// Platform.
		o.otherBoot = false
		o.Local = cmp.Or(hardware.first("RTC").attribute("localOrUTC"), vbox.first("Platform", "RTC").attribute("localOrUTC")) != "UTC"
	}
	switch o.system.text("BiosType") { // of oVirt
	case "3":
		secure = true
		fallthrough
	case "2":
		firmware = "efi"
	}
	others := options{}
	for _, s := range append(o.hardware.all("ExtraConfig"), o.hardware.all("Config")...) { // of VMware
		switch key, value := s.attribute("key"), strings.TrimSpace(s.attribute("value")); key {
		case "firmware":
			firmware = cmp.Or(value, firmware)
		case "bootOptions.efiSecureBootEnabled", "uefi.secureBoot.enabled":
			secure = secure || isTrue(value)
		default:
			others[key] = value
			if strings.HasPrefix(key, "guestinfo.") { // it often holds passwords for cloud-init
				others[key] = "..."
			}
		}
	}
	if firmware = cmp.Or(vbox.first("Hardware", "Firmware").attribute("type"), firmware); firmware != "" {
		o.BootBy(strings.Contains(strings.ToLower(firmware), "efi"))
	}
	if secure {
		o.differs("secure boot is not carried over: the firmware does not check what it boots")
	}
	if o.UEFI {
		o.differs("%s", newVariables)
	}
	o.nameRest("settings for VMware (vmw:Config, vmw:ExtraConfig)", others)
	o.Local = o.Local || o.Windows
}

// readSections are the sections that the import reads, or that say nothing about the VM.
var readSections = strings.Fields(`DiskSection NetworkSection DeploymentOptionSection VirtualHardwareSection OperatingSystemSection
	ProductSection AnnotationSection BootOrderSection BootDeviceSection EulaSection`)

// nameSections lists what the description asks for and the VM does not get. Unknown sections are
// among that, so those of a later standard or of a vendor are listed too.
func (o *ovf) nameSections() {
	var keys, left []string
	for _, p := range append(o.sections("ProductSection", "Property"), o.sections("ProductSection", "Category", "Property")...) {
		keys = append(keys, p.attribute("key"))
	}
	if len(keys) > 0 {
		o.differs("the VM does not get the settings that the appliance asks for when it is deployed: set them in the VM (%s)",
			strings.Join(keys, ", "))
	}
	if len(o.sections("EulaSection")) > 0 {
		o.differs("the appliance has a licence agreement, which colod does not show: read it in the description (EulaSection)")
	}
	for _, scope := range o.scopes {
		for i := range scope.Elements {
			e := &scope.Elements[i]
			if kind := e.kind(); (strings.Contains(kind, "Section") || isTrue(e.attribute("required"))) && !slices.Contains(readSections, kind) {
				left = append(left, kind)
			}
		}
	}
	if slices.Sort(left); len(left) > 0 {
		o.differs("not carried over: %s", strings.Join(slices.Compact(left), ", "))
	}
	if o.files.unreadSums > 0 {
		o.differs("%d lines of the appliance's manifest are no checksums that colod knows: their files are not checked", o.files.unreadSums)
	}
}

// newVariables is said of a VM whose source has no UEFI variables.
const newVariables = "the VM gets new UEFI variables, and boots \\EFI\\BOOT\\BOOTX64.EFI of its disk"
