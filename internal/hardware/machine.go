package hardware

import "strings"

// SplitMachine splits a value of vm.machine, such as pc,smm=off, into QEMU's machine type and its
// options.
func SplitMachine(value string) (kind string, options []string) {
	parts := strings.Split(value, ",")
	return strings.TrimPrefix(parts[0], "type="), parts[1:]
}
