package qmp

import (
	"strings"
	"testing"
)

func TestStays(t *testing.T) {
	for line, want := range map[string]bool{
		"qemu -m 512":              false,
		"qemu -no-shutdown -m 512": true,
		"qemu --no-shutdown":       true,
		"qemu -action reboot=shutdown,shutdown=pause -S": true,
		"qemu -action shutdown=poweroff":                 false,
		"qemu -action":                                   false,
	} {
		if v := (&QEMU{reg: registry{Args: strings.Fields(line)}}); v.Stays() != want {
			t.Errorf("%s: %t", line, v.Stays())
		}
	}
}
