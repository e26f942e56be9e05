package hardware

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

const mac = "52:54:00:ab:34:56"

func TestReadTraits(t *testing.T) {
	small := Traits{MTUs: map[string]uint16{mac: 1400}}
	for line, want := range map[string]Traits{
		"-device virtio-net-pci,mac=" + mac:                                       {},
		"-cpu qemu64,hv-vapic=off":                                                {},
		"-global apic-common.vapic=off":                                           {NoVAPIC: true},
		"-global driver=kvm-apic,property=vapic,value=false":                      {NoVAPIC: true},
		"-global apic-common.vapic=off -global apic-common.vapic=on":              {},
		"-device virtio-net-pci,host_mtu=1400,mac=52:54:00:AB:34:56":              small,
		"-device virtio-net-pci,host_mtu=0,mac=" + mac:                            {},
		`-device {"driver":"virtio-net-pci","host_mtu":1400,"mac":"` + mac + `"}`: small,
	} {
		if got := ReadTraits(strings.Fields(line)); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", line, got, want)
		}
	}
}

func TestIOThreadKeepsItsNotifiers(t *testing.T) {
	for arg, keeps := range map[string]bool{
		"virtio-blk-pci,drive=d,iothread=t":           true,
		`{"driver":"virtio-scsi-pci","iothread":"t"}`: true,
		"iothread,id=t":                    false,
		`{"filename":"/srv/iothread.raw"}`: false,
	} {
		if got := (Traits{}).FormatGlobals([]string{arg}); slices.Contains(got, "virtio-blk-pci.ioeventfd=off") == keeps {
			t.Errorf("%s: %q", arg, got)
		}
	}
}

// FuzzReadTraits: the copy of any QEMU has its traits, and so has the copy of that copy.
func FuzzReadTraits(f *testing.F) {
	f.Add("-global apic-common.vapic=off -device virtio-net-pci,mac=" + mac + ",host_mtu=9000")
	f.Fuzz(func(t *testing.T, line string) {
		want := ReadTraits(strings.Fields(line))
		args := append(want.FormatGlobals(nil), WithGenerationID([]string{"-device", "vmgenid"}, want.GenerationID)...)
		if want.AgentPort {
			args = append(args, "virtserialport"+AgentPortID)
		}
		for mac := range want.MTUs {
			args = append(args, "virtio-net-pci,mac="+mac+want.FormatCard(mac))
		}
		if got := ReadTraits(args); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, want %+v", args, got, want)
		}
	})
}
