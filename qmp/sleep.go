package qmp

import "strings"

// SleepArgs are QEMU's arguments by which a VM offers its operating system neither suspend to RAM
// (S3) nor to disk (S4). A VM that is suspended to RAM is lost at the next checkpoint: QEMU 10.0
// and 11.1 abort, 7.2 cannot wake it. The properties are not in the state stream, so a secondary
// may have them although its primary, an adopted QEMU, has not.
func SleepArgs(machine string) []string {
	device := "PIIX4_PM"
	switch kind, _, _ := strings.Cut(strings.TrimPrefix(machine, "type="), ","); {
	case kind == "q35", strings.HasPrefix(kind, "pc-q35-"):
		device = "ICH9-LPC"
	case kind == "pc", strings.HasPrefix(kind, "pc-i440fx-"):
	default:
		return nil
	}
	return []string{"-global", device + ".disable_s3=1", "-global", device + ".disable_s4=1"}
}
