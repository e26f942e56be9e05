package qmp

import (
	"strings"
	"testing"
)

// A new VM's display costs no page mappings with its QEMU, and survives a takeover.
func TestChooseDisplay(t *testing.T) {
	for _, c := range []struct {
		machine, newest string
		want            string
	}{
		{"pc", "pc-i440fx-7.2", BochsDisplay},
		{"q35", "pc-q35-10.0", BochsDisplay},
		{"pc", "pc-i440fx-11.1", RAMDisplay},
		{"pc-q35-8.2", "pc-q35-11.0", RAMDisplay},
		{"pc-i440fx-7.2", "pc-i440fx-11.1", BochsDisplay},
	} {
		if got := ChooseDisplay(c.machine, []string{"pc", "x-remote", "pc-q35-6.0", c.newest}); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestExplainCostlyDisplay(t *testing.T) {
	for _, c := range []struct {
		args   string
		screen bool
		major  int
		want   bool
	}{
		{"", false, 11, false},
		{"", true, 7, true},
		{"-vga none", false, 7, false},
		{"-vga qxl", false, 10, true},
		{"-device virtio-vga,id=v", true, 7, true},
		{`-device {"driver":"cirrus-vga"}`, false, 7, true},
		{"-device bochs-display", true, 10, false},
		{"-device bochs-display", true, 11, true},
		{"-device ramfb", true, 11, false},
	} {
		if why := ExplainCostlyDisplay(strings.Fields(c.args), c.screen, Version{Major: c.major}); (why != "") != c.want {
			t.Errorf("%+v: %q", c, why)
		}
	}
}
