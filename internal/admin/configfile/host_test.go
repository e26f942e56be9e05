package configfile

import (
	"testing"

	"colod/coordinator/config"
)

// TestGuestFaults: a machine type or CPU model that this host's QEMU does not have is found by config check, not when the guest is to start.
func TestGuestFaults(t *testing.T) {
	fault := newGuestCheck(t.Context())
	for _, c := range []struct{ qemu, machine, cpu, key string }{
		{"qemu-system-x86_64", "pc", "qemu64", ""},
		{"qemu-system-x86_64", "q35,hpet=off", "Westmere,+aes", ""},
		{"qemu-system-x86_64", "pc", "host", ""},
		{"qemu-system-x86_64", "pc-q35-99.0", "qemu64", "machine"},
		{"qemu-system-x86_64", "pc", "Diamondlake", "cpu"},
		{"qemu-that-is-not-there", "pc", "Diamondlake", ""},
	} {
		key, what, cure := fault(&config.VM{QEMU: c.qemu, Machine: c.machine, CPU: c.cpu})
		if key != c.key || (what == "") != (key == "") || (cure == "") != (key == "") {
			t.Errorf("%+v: %q, %q, %q", c, key, what, cure)
		}
	}
}
