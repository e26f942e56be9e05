package policy

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"colod/internal/util/lazyre"
)

// This file checks vm.args and vm.machine, which go into QEMU's command line. It lists the options
// and properties that are allowed, and parses them as QEMU does. Each path in them goes through the
// checks of files.go.

// flags are the allowed options of QEMU that take no value.
var flags = strings.Fields("-no-hpet -no-acpi -no-reboot -no-fd-bootchk -usb -nodefaults -no-user-config -mem-prealloc")

// option is what the value of one of QEMU's options may hold (qemu-system(1)). Each list has names
// with spaces between them.
type option struct {
	first string // the property that a first value without a name sets
	kinds string // values that first may have; "" for any word
	words string // properties whose value is a word
	texts string // properties whose value is any text but a path
	files string // properties whose value is a file that QEMU reads
	// more checks the remaining properties, and how all go together; nil if there are none.
	more func(c *check, all, remaining []property) *Refusal
}

// deviceKinds are the allowed devices. They reach the host only through a backend that another
// checked option defines.
const deviceKinds = `virtio-rng virtio-rng-pci virtio-rng-pci-transitional virtio-rng-pci-non-transitional
	virtio-balloon virtio-balloon-pci virtio-tablet-pci virtio-mouse-pci virtio-keyboard-pci
	virtio-serial virtio-serial-pci virtserialport virtconsole isa-serial pci-serial
	VGA cirrus-vga vmware-svga bochs-display qxl qxl-vga ramfb virtio-vga virtio-gpu-pci
	qemu-xhci nec-usb-xhci usb-ehci piix3-usb-uhci piix4-usb-uhci ich9-usb-ehci1 ich9-usb-uhci1 ich9-usb-uhci2 ich9-usb-uhci3
	usb-hub usb-tablet usb-mouse usb-kbd intel-hda ich9-intel-hda hda-duplex hda-output hda-micro AC97
	pci-bridge pcie-root-port pcie-pci-bridge i82801b11-bridge ahci ich9-ahci virtio-scsi-pci lsi53c895a
	ide-cd scsi-cd scsi-hd virtio-blk-pci vmgenid vmcoreinfo pvpanic pvpanic-pci i6300esb ib700`

// deviceWords are the allowed properties of devices. Unlike romfile and pcap, none of them names a
// file in any device.
const deviceWords = `id bus addr multifunction port nr name chardev rng drive audiodev index unit channel scsi-id lun bootindex
	chassis chassis_nr slot hotplug vectors rombar disable-legacy disable-modern ioeventfd event_idx max_ports max-bytes period
	deflate-on-oom free-page-reporting vgamem_mb vram_size ram_size xres yres edid max_outputs p2 p3 masterbus firstport
	guid serial wwn ioport events lost_tick_policy disable_s3 disable_s4 noreboot vapic acpi-pci-hotplug-with-bridge-support`

var options = map[string]option{
	"-uuid":            {first: "uuid"},
	"-k":               {first: "layout"},
	"-vga":             {first: "type"},
	"-watchdog-action": {first: "action"},
	"-display":         {first: "type", kinds: "none"},
	"-usbdevice":       {first: "type", kinds: "tablet mouse keyboard"},
	"-audiodev":        {first: "driver", kinds: "none", words: "id"},
	"-name":            {first: "guest", words: "process debug-threads"},
	"-smp":             {words: "sockets threads"},
	"-rtc":             {words: "base clock driftfix"},
	"-msg":             {words: "timestamp guest-name"},
	"-overcommit":      {words: "mem-lock cpu-pm"},
	"-action":          {words: "reboot shutdown panic watchdog"},
	"-boot":            {first: "order", words: "once menu strict splash-time reboot-timeout", files: "splash"},
	"-numa":            {first: "type", words: "nodeid cpus mem memdev src dst val node-id socket-id core-id thread-id"},
	"-device":          {first: "driver", kinds: deviceKinds, words: deviceWords, files: "romfile"},
	"-global":          {more: checkGlobal},
	"-fw_cfg":          {texts: "name string", files: "file"},
	"-acpitable":       {words: "sig rev oem_id oem_table_id oem_rev asl_compiler_id asl_compiler_rev", files: "file data"},
	"-option-rom":      {first: "romfile", words: "bootindex", files: "romfile"},
	"-drive":           {words: "id if media format readonly index bus unit cache", more: checkDrive},
	"-chardev":         {first: "backend", kinds: "null ringbuf socket", words: "id size server wait nowait", more: checkSocket},
	"-object": {
		first: "qom-type", kinds: "rng-builtin rng-random iothread memory-backend-ram", words: "id size prealloc merge", files: "filename",
	},
	"-smbios": {files: "file path", texts: `type vendor version date release uefi manufacturer product serial uuid sku family asset
		location sock_pfx part max-speed current-speed processor-id processor-family value loc_pfx bank speed`},
}

// machine describes the value of vm.machine. It leaves out kernel, firmware, dumpdtb and the other
// properties that name files.
var machine = option{first: "type", words: `accel kernel-irqchip kernel_irqchip vmport smm hpet acpi usb sata smbus pit pic i8042 graphics
	mem-merge dump-guest-core max-ram-below-4g smbios-entry-point-type memory-backend pflash0 pflash1`}

// splitArgs splits vm.args into items. An item is an option, followed by a space and its value if
// it has one.
func splitArgs(value string) (items []string) {
	args := splitList(value)
	for i := 0; i < len(args); i++ {
		item := args[i]
		name, _ := cutOption(item)
		_, takesValue := options[name]
		switch {
		// An argument with white space is no option. Quote it, so that it does not look like an
		// option with a value.
		case strings.ContainsAny(item, " \t\n"):
			item = fmt.Sprintf("%q", item)
		case i+1 == len(args), !strings.HasPrefix(item, "-"), slices.Contains(flags, name):
		case takesValue || !strings.HasPrefix(args[i+1], "-"):
			i++
			item += " " + args[i]
		}
		items = append(items, item)
	}
	return items
}

// cutOption splits an item of splitArgs into name and value. Like QEMU, it treats two leading
// dashes as one.
func cutOption(item string) (name, value string) {
	name, value, _ = strings.Cut(item, " ")
	if strings.HasPrefix(name, "--") {
		name = name[1:]
	}
	return name, value
}

func (c *check) checkOption(key, item string) *Refusal {
	name, value := cutOption(item)
	o, listed := options[name]
	switch {
	case slices.Contains(flags, name):
		return nil
	case name == "-cdrom" && value != "":
		return c.checkCD(key, value)
	case name == "-bios" && value != "":
		return c.checkRead(value, nil)
	case name == "-serial" && (value == "null" || strings.HasPrefix(value, "chardev:") && isWord(value)):
		return nil
	case !listed || value == "":
		return &Refusal{Why: "is not among the allowed options of QEMU"}
	}
	return c.checkProperties(o, value)
}

func (c *check) checkMachine(_, value string) *Refusal { return c.checkProperties(machine, value) }

func (c *check) checkProperties(o option, value string) *Refusal {
	all := parseProperties(value, o.first)
	var remaining []property
	for _, p := range all {
		switch {
		case has(o.files, p.name):
			if r := c.checkRead(p.value, nil); r != nil {
				return r
			}
		case p.name == o.first && o.kinds != "":
			if !has(o.kinds, p.value) {
				return &Refusal{Why: "is not among the allowed kinds"}
			}
		case p.name == o.first && isWord(p.value), has(o.words, p.name) && isWord(p.value), has(o.texts, p.name) && isText(p.value):
		default:
			remaining = append(remaining, p)
		}
	}
	if o.more != nil {
		return o.more(c, all, remaining)
	}
	return refuseRemaining(remaining)
}

func refuseRemaining(remaining []property) *Refusal {
	if len(remaining) == 0 {
		return nil
	}
	return &Refusal{Why: fmt.Sprintf("has a property or a value that is not allowed (%.40q)", remaining[0].name)}
}

// checkGlobal checks the value of -global: DRIVER.PROPERTY=VALUE, or the long form
// driver=,property=,value=.
func checkGlobal(_ *check, all, _ []property) *Refusal {
	return refuseRemaining(slices.DeleteFunc(all, func(p property) bool {
		_, name, short := strings.Cut(p.name, ".")
		switch {
		case !isWord(p.value):
			return false
		case short:
			return len(all) == 1 && has(deviceWords, name)
		case p.name == "property":
			return has(deviceWords, p.value)
		}
		return p.name == "driver" || p.name == "value"
	}))
}

// checkDrive allows a CD or a disk that QEMU only reads.
func checkDrive(c *check, all, remaining []property) *Refusal {
	for _, p := range remaining {
		if p.name != "file" {
			return refuseRemaining([]property{p})
		}
		if r := c.checkCD("", p.value); r != nil {
			return r
		}
	}
	for _, p := range all {
		// other drivers open files that the image names
		if p.name == "format" && p.value != "raw" && p.value != "qcow2" {
			return refuseRemaining([]property{p})
		}
	}
	if !isOn(all, "readonly") && !isOnly(all, "media", "cdrom") {
		return &Refusal{Why: "lets QEMU write a file"}
	}
	return nil
}

// checkSocket allows only a socket on which QEMU listens. Its path is checked like a file that QEMU
// writes, because QEMU removes any file at that path.
func checkSocket(c *check, all, remaining []property) *Refusal {
	for _, p := range remaining {
		if p.name != "path" || !isOn(all, "server") || !isOnly(all, "backend", "socket") {
			return refuseRemaining([]property{p})
		}
		if r := c.checkSocketPath(p.value); r != nil {
			return r
		}
	}
	return nil
}

type property struct{ name, value string }

// parseProperties reads NAME=VALUE,... as QEMU's util/qemu-option.c does, or a JSON object. first
// is the name of a leading value that has no name. A name that is given twice is returned twice,
// because QEMU's options differ in which of the values they use.
func parseProperties(text, first string) (all []property) {
	var object map[string]any
	if strings.HasPrefix(text, "{") && (first == "driver" || first == "qom-type") && json.Unmarshal([]byte(text), &object) == nil {
		for _, name := range slices.Sorted(maps.Keys(object)) {
			all = append(all, property{name, fmt.Sprint(object[name])})
		}
		return all
	}
	for text != "" {
		p := property{name: first}
		end := strings.IndexAny(text, "=,")
		switch {
		case end >= 0 && text[end] == '=':
			p.name, text = text[:end], text[end+1:]
			p.value, text = cutValue(text)
		case len(all) == 0 && first != "":
			p.value, text = cutValue(text)
		default:
			p.name, text, _ = strings.Cut(text, ",")
			p.value = "on"
		}
		all = append(all, p)
	}
	return all
}

// cutValue returns the text up to the next single comma. Two commas stand for one in the value.
func cutValue(text string) (value, rest string) {
	var b strings.Builder
	for {
		part, rest, _ := strings.Cut(text, ",")
		b.WriteString(part)
		if !strings.HasPrefix(rest, ",") {
			return b.String(), rest
		}
		b.WriteByte(',')
		text = rest[1:]
	}
}

// isOnly reports whether a property is given, and has one of these values each time.
func isOnly(all []property, name string, values ...string) (given bool) {
	for _, p := range all {
		if p.name == name {
			if given = true; !slices.Contains(values, p.value) {
				return false
			}
		}
	}
	return given
}

func isOn(all []property, name string) bool { return isOnly(all, name, "on", "yes", "true") }

func has(list, name string) bool { return slices.Contains(strings.Fields(list), name) }

var word = lazyre.New(`^\w[\w.:+ -]*$|^-1$`)

func isWord(value string) bool { return word().MatchString(value) }

// isText reports whether a value is plain text. It is not if package qmp would take it for a path,
// and would let the confined QEMU open that path.
func isText(value string) bool {
	before, after, hasSlash := strings.Cut(value, "/")
	isAddress := strings.HasPrefix(after, "/") && before != "file:"
	return !strings.HasPrefix(value, "json:") && (!hasSlash || before != "" && (isAddress || !strings.HasSuffix(before, ":")))
}
