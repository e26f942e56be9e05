package qmp

import (
	"strings"

	"colod/internal/util/lazyre"
)

// displays are QEMU's devices with a screen.
var displays = lazyre.New(`^(VGA|.*-vga|.*-vga-.*|virtio-gpu.*|ramfb|bochs-display|ati-vga|qxl)$`)

// screenArgs come last, so that no other device gets another place on the bus by them.
func (c *VMConfig) screenArgs() []string {
	if !c.Screen {
		return nil
	}
	// Many may look at once, whatever their viewers ask for.
	a := []string{"-vnc", "unix:" + c.socket(FileScreen) + ",share=ignore"}
	return append(a, ScreenDevice(c.Args)...)
}

// ScreenDevice is the device of a guest with a screen, unless QEMU's other arguments make one.
func ScreenDevice(args []string) []string {
	if hasDisplay(args) {
		return nil
	}
	return []string{"-device", "VGA"}
}

// hasDisplay reports whether QEMU's arguments make a device with a screen.
func hasDisplay(args []string) bool {
	for i, opt := range args {
		if i+1 == len(args) {
			break
		}
		kind, _, _ := strings.Cut(args[i+1], ",")
		switch strings.TrimLeft(opt, "-") {
		case "vga":
			if kind != "none" {
				return true
			}
		case "device":
			if displays().MatchString(strings.TrimPrefix(kind, "driver=")) {
				return true
			}
		}
	}
	return false
}
