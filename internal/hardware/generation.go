package hardware

import (
	"slices"
	"strings"

	"colod/internal/util/lazyre"
)

// This file reads and replaces the VM generation ID in QEMU's arguments. A new ID tells the VM's
// operating system that it was set back. A domain controller, for example, then stops reusing its
// old numbers.
//
// The ID is not in QEMU's state. After each load, QEMU writes the ID from its own arguments into
// the VM's memory (vmgenid_post_load), so both copies of a VM need the same ID in their arguments.

// These read NAME=VALUE, and the JSON that libvirt writes.
var (
	isGenerationDevice = lazyre.New(`^vmgenid(,|$)|(^|,)driver=vmgenid(,|$)|"driver"\s*:\s*"vmgenid"`)
	setsGUID           = lazyre.New(`((?:^|,)guid=|"guid"\s*:\s*")([^,"]*)`)
	isGUID             = lazyre.New(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)
)

// findGenerationDevice returns the index of the device's description in args, or -1.
func findGenerationDevice(args []string) int {
	for i := 1; i < len(args); i++ {
		if isOption := args[i-1] == "-device" || args[i-1] == "--device"; isOption && isGenerationDevice().MatchString(args[i]) {
			return i
		}
	}
	return -1
}

// FindGenerationID returns the generation ID in QEMU's arguments, and whether they have the device
// for one. The ID is "" if QEMU is to draw it.
func FindGenerationID(args []string) (id string, hasDevice bool) {
	i := findGenerationDevice(args)
	if i < 0 {
		return "", false
	}
	if m := setsGUID().FindStringSubmatch(args[i]); m != nil && isGUID().MatchString(m[2]) {
		id = m[2]
	}
	return id, true
}

// WithGenerationID returns a copy of QEMU's arguments with another generation ID. It returns args
// itself if they have no device for one, or if id is no GUID.
func WithGenerationID(args []string, id string) []string {
	i := findGenerationDevice(args)
	if i < 0 || !isGUID().MatchString(id) {
		return args
	}
	args = slices.Clone(args)
	switch device := args[i]; {
	case setsGUID().MatchString(device):
		args[i] = setsGUID().ReplaceAllString(device, "${1}"+id)
	case strings.HasPrefix(device, "{"):
		args[i] = `{"guid":"` + id + `",` + device[1:]
	default:
		args[i] += ",guid=" + id
	}
	return args
}
