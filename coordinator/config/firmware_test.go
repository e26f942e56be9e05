package config

import (
	"strings"
	"testing"
)

// TestFirmware: a VM boots by BIOS unless the file says otherwise, and its description for other
// hosts then lacks the key.
func TestFirmware(t *testing.T) {
	with := func(vm string) string { return change(t, good, "[-rtc, base=utc]", "[-rtc, base=utc]"+vm) }
	for _, c := range []struct {
		vm   string
		uefi bool
	}{{"", false}, {", firmware: bios", false}, {", firmware: uefi", true}, {", firmware: uefi, nvram: /d/vars.fd", true}} {
		cfg, err := Parse("x.yaml", []byte(with(c.vm)))
		if err != nil {
			t.Fatalf("%s: %v", c.vm, err)
		}
		told, err := EncodePair(&cfg.Pairs[0])
		if err != nil || cfg.Pairs[0].VM.UEFI() != c.uefi || strings.Contains(string(told), "firmware") != c.uefi {
			t.Errorf("%s: UEFI %t, %v, other nodes are told %s", c.vm, !c.uefi, err, told)
		}
	}
	for _, c := range []struct{ vm, want string }{
		{", firmware: efi", `"efi" is not known; write one of bios, uefi`},
		{", firmware: uefi, nvram: vars.fd", `"vars.fd" is not an absolute path`},
		{", nvram: /d/vars.fd", "only VMs that boot by UEFI have such variables; add firmware: uefi, or remove the key"},
	} {
		if _, err := Parse("x.yaml", []byte(with(c.vm))); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.vm, err, c.want)
		}
	}
}
