package config

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// This file finds writable disks in a VM's QEMU arguments, and warns of them. colod replicates only
// the disks of the key disks.

// storage is an image or device that a QEMU argument attaches to the VM.
type storage struct {
	arg      int    // index in vm.args; -1: in vm.machine
	opt      string // the argument's name
	file     string
	format   string // "" if the argument does not say it
	below    string // QEMU's block node that has the file, if another argument describes it
	readOnly bool
	flash    bool // the firmware's flash, not a disk
}

// written returns all storage that QEMU's arguments let the VM write (qemu-system(1), "Block device
// options"). colod replicates none of it.
func written(machine string, args []string) []storage {
	var found []storage
	nodes := map[string]storage{} // block nodes, by the name that a device uses
	// use is a block node that a device or the machine attaches to the VM.
	type use struct {
		name  string
		flash bool
	}
	var used []use
	for i := 0; i+1 < len(args); i++ {
		opt := "-" + strings.TrimLeft(args[i], "-")
		value := args[i+1]
		s := storage{arg: i, opt: opt}
		switch {
		case !strings.HasPrefix(args[i], "-"):
			continue
		case slices.Contains([]string{"-hda", "-hdb", "-hdc", "-hdd", "-fda", "-fdb", "-sd", "-mtdblock", "-pflash"}, opt):
			s.file, s.flash = value, opt == "-pflash"
			found = append(found, s)
		case opt == "-drive":
			o := options(value, "")
			s.file, s.format, s.flash = o["file"], o["format"], o["if"] == "pflash"
			if s.file == "" {
				s.file = o["file.filename"]
			}
			if s.format == "" {
				s.format = o["driver"]
			}
			s.readOnly = isOn(o["readonly"]) || isOn(o["read-only"]) || o["media"] == "cdrom"
			// With if=none, the VM sees the drive only if a -device uses it.
			if o["if"] != "none" {
				found = append(found, s)
			}
			nodes[o["id"]], nodes[o["node-name"]] = s, s
		case opt == "-blockdev":
			o := options(value, "driver")
			s.file, s.format, s.below, s.readOnly = o["filename"], o["driver"], o["file"], isOn(o["read-only"])
			if s.file == "" {
				s.file = o["file.filename"]
			}
			nodes[o["node-name"]] = s
		case opt == "-device":
			o := options(value, "driver")
			kind := o["driver"]
			switch {
			// These devices get their storage from outside QEMU, so no argument names a file.
			case strings.HasPrefix(kind, "vhost-user-blk"), strings.HasPrefix(kind, "vhost-user-scsi"), strings.HasPrefix(kind, "vhost-scsi"):
				s.file = kind
				found = append(found, s)
			case kind == "ide-cd", kind == "scsi-cd": // a VM cannot write to CDs
			default:
				used = append(used, use{o["drive"], strings.HasPrefix(kind, "cfi.pflash")})
			}
		default:
			continue
		}
		i++
	}
	for k, v := range options(machine, "type") {
		if strings.HasPrefix(k, "pflash") {
			used = append(used, use{v, true})
		}
	}
	delete(nodes, "")
	for _, u := range used {
		if s, ok := nodes[u.name]; ok { // other names are colod's own disks
			s.flash = s.flash || u.flash
			found = append(found, s)
		}
	}
	for i := range found {
		s := &found[i]
		for range len(nodes) { // follow the chain of block nodes down to the file
			if b, ok := nodes[s.below]; ok && s.file == "" {
				s.file, s.below = b.file, b.below
			}
		}
	}
	// An argument is reported once, even if several devices use its block node.
	slices.SortStableFunc(found, func(a, b storage) int { return a.arg - b.arg })
	found = slices.CompactFunc(found, func(a, b storage) bool { return a.arg == b.arg })
	return slices.DeleteFunc(found, storage.harmless)
}

// harmless reports whether the VM can write nothing to this storage that it could read again.
func (s storage) harmless() bool {
	switch {
	case s.readOnly, s.file == "" && s.opt == "-drive": // an empty drive
		return true
	case strings.HasPrefix(s.file, "null-co:"), strings.HasPrefix(s.file, "null-aio:"), s.format == "null-co", s.format == "null-aio":
		return true
	case strings.HasPrefix(s.file, "fat:"): // a directory; read only unless it says rw
		return !strings.Contains(s.file, ":rw:")
	}
	return false
}

// options parses an argument in QEMU's form KEY=VALUE,... or in JSON, whose nested keys are joined
// by dots. A first value without a key gets the key that first names. A comma in a value is written
// twice.
func options(text, first string) map[string]string {
	out := map[string]string{}
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		var tree map[string]any
		if json.Unmarshal([]byte(text), &tree) == nil { // else QEMU refuses it too
			flatten(out, "", tree)
		}
		return out
	}
	const comma = "\x00"
	for i, item := range strings.Split(strings.ReplaceAll(text, ",,", comma), ",") {
		k, v, ok := strings.Cut(strings.ReplaceAll(item, comma, ","), "=")
		switch {
		case ok:
			out[k] = v
		case i == 0 && first != "":
			out[first] = k
		default:
			out[k] = "on"
		}
	}
	return out
}

func flatten(out map[string]string, prefix string, tree map[string]any) {
	for k, v := range tree {
		if sub, ok := v.(map[string]any); ok {
			flatten(out, prefix+k+".", sub)
		} else {
			out[prefix+k] = fmt.Sprint(v)
		}
	}
}

func isOn(v string) bool { return slices.Contains([]string{"on", "yes", "true", "y"}, v) }

// storage warns of disks in vm.args that the VM writes, because the other host would not get those
// writes.
func (ck checker) storage(vm *VM, key string) {
	for _, s := range written(vm.Machine, vm.Args) {
		what := fmt.Sprintf("%s lets the VM write to %s, which is not replicated: after a takeover the VM would read other data", s.opt, s.file)
		ck.warn(fmt.Sprintf("%s.args[%d]", key, s.arg), what, s.cure())
	}
}

// cure returns the advice on what to write instead.
func (s storage) cure() string {
	readOnly := "add readonly=on"
	switch s.opt {
	case "-blockdev":
		readOnly = "add read-only=on"
	case "-drive":
	default:
		readOnly = fmt.Sprintf("use -drive with file=%s,readonly=on", s.file)
	}
	if s.flash {
		return "remove the firmware's arguments and set firmware: uefi and nvram: " + s.file
	}
	if s.opt == "-device" {
		return "remove it and list an image or a block device of each host in disks"
	}
	format := s.format
	if format != "raw" && format != "qcow2" {
		format = "qcow2"
	}
	return fmt.Sprintf("remove it and add disks: [{path: %s, format: %s, size: SIZE}] to the VM's entry (qemu-img info shows format and virtual size); if the VM only reads it, %s", s.file, format, readOnly)
}
