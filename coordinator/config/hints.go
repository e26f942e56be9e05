package config

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
)

// This file suggests what to write in place of an unknown key. People often use the words of other
// programs, such as qm (Proxmox VE) and virsh (libvirt).

// usualNames maps words of qm, virsh and QEMU to the keys that mean the same. A suggestion by
// spelling alone would lead from cpus to cpu.
var usualNames = map[string]string{
	"cpus": "smp", "vcpu": "smp", "vcpus": "smp", "cores": "smp", "sockets": "smp", "threads": "smp", "processors": "smp", "maxvcpus": "smp",
	"ram": "memory", "mem": "memory", "maxmem": "memory", "maxmemory": "memory", "currentmemory": "memory",
	"bios": "firmware", "efi": "firmware", "uefi": "firmware", "ovmf": "firmware", "loader": "firmware", "efidisk": "firmware",
	"cputype": "cpu", "cpu_model": "cpu", "chipset": "machine", "kvm": "accel", "cmdline": "append",
	"cdrom": "cdroms", "cd": "cdroms", "iso": "cdroms", "dvd": "cdroms",
	"vga": "screen", "vnc": "screen", "display": "screen", "graphics": "screen", "video": "screen",
	"scsihw": "disk_bus", "bus": "disk_bus", "discard": "zeros", "detect_zeroes": "zeros",
	"macaddr": "mac", "hwaddr": "mac", "tag": "vlan", "trunks": "vlan",
	"qga": "agent", "guest_agent": "agent", "watchdog": "on_crash", "shutdown_timeout": "grace",
	"email": "to", "mailto": "to", "smtp": "server", "maxfiles": "keep", "retention": "keep",
}

// Hints for words of those programs for which colod has no key.
const (
	hintStart = "none is needed, because a VM that was running starts again with its hosts"
	hintDisk  = "colod disk add gives a VM a disk, and colod disk resize enlarges one"
	hintCard  = "a network card has the keys bridge, mac, model and vlan"
)

// usualTasks maps those words to their hints.
var usualTasks = map[string]string{
	"onboot": hintStart, "autostart": hintStart, "startup": "start.order and start.delay decide in which order VMs start after a power cut",
	"disk": hintDisk, "scsi": hintDisk, "virtio": hintDisk, "sata": hintDisk, "ide": hintDisk + "; the key for CD images is cdroms",
	"net": hintCard, "nic": hintCard, "interface": hintCard,
	"balloon": "a protected VM has no balloon, and its key memory is fixed while it runs",
}

func isKeyOfVM(name string) bool {
	return slices.ContainsFunc(fieldsOf(reflect.TypeFor[VM]()), func(f field) bool { return f.name == name })
}

// suggestKey returns what to write in place of an unknown key, or "". names are the valid keys at
// that place.
func suggestKey(word string, names []string) string {
	word = strings.ReplaceAll(strings.ToLower(word), "-", "_")
	stem := strings.TrimRight(word[strings.LastIndex(word, ".")+1:], "0123456789") // net0, vm.cores
	switch {
	case slices.Contains(names, word):
		return "did you mean " + word + "?"
	case slices.Contains(names, usualNames[stem]):
		return "did you mean " + usualNames[stem] + "?"
	// The key exists, but one level further down.
	case slices.Contains(names, "vm") && isKeyOfVM(cmp.Or(usualNames[stem], word)):
		return "write " + cmp.Or(usualNames[stem], word) + " below vm"
	// If the word only lacks its s, as disk for disks, the next case suggests that key.
	case usualTasks[stem] != "" && !slices.Contains(names, word+"s"):
		return usualTasks[stem]
	case nearest(word, names) != "":
		return "did you mean " + nearest(word, names) + "?"
	}
	return ""
}
