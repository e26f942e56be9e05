package doctor

import (
	"fmt"
	"testing"

	"colod/coordinator/config"
	"colod/qmp"
)

func TestMachine(t *testing.T) {
	a := &qmp.Abilities{Machines: []string{"pc-i440fx-7.2", "pc"}, CPUs: []qmp.CPUModel{{Name: "Westmere", Lacks: []string{"svm"}}, {Name: "Skylake-Server", Lacks: []string{"avx512f", "hle"}}}}
	for _, c := range []struct {
		machine, cpu string
		kvm          bool
		want         string
	}{
		{"pc", "", true, ""},
		{"pc,smm=off", "", true, ""},
		{"pc-i440fx-7.2", "Westmere,+ssse3", true, ""},
		{"pc-i440fx-10.0", "", true, `bad: VM g: QEMU here has no machine type "pc-i440fx-10.0"`},
		{"pc", "Westmeer", true, `bad: VM g: QEMU here has no CPU model "Westmeer"`},
		{"pc", "Skylake-Server", true, "note: VM g: this host's processor cannot give a VM all of Skylake-Server. It lacks avx512f, hle. A program that uses them ends when the VM continues here"},
		{"pc", "Skylake-Server", false, ""}, // emulated: protection is refused anyway
	} {
		got := ""
		checkMachine(func(_ string, level Level, cure, format string, a ...any) {
			got += fmt.Sprintf("%s: "+format, append([]any{level}, a...)...)
			if cure == "" {
				t.Errorf("%s, %s: no cure", c.machine, c.cpu)
			}
		}, &config.Pair{Name: "g", VM: config.VM{Machine: c.machine, CPU: c.cpu}}, a, c.kvm)
		if got != c.want {
			t.Errorf("%s, %s:\ngot  %s\nwant %s", c.machine, c.cpu, got, c.want)
		}
	}
}
