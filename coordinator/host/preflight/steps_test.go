package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// tellingQEMU stands in for QEMU. It ends with a message that has some of its arguments.
const tellingQEMU = `#!/bin/sh
for a; do
	case $a in -S | virtio-rng-pci | *of-the-vm*) got="$got $a" ;; esac
done
echo "got$got." >&2
exit 1
`

// The trial's QEMU is paused, and has the VM's devices without its files.
func TestTrialGetsNothingOfTheRunningVM(t *testing.T) {
	dir := t.TempDir()
	script, owned := filepath.Join(dir, "qemu"), filepath.Join(dir, "of-the-vm")
	must.OK(t, os.WriteFile(script, []byte(tellingQEMU), 0o700))
	p := makeVM(t, "vm.qemu", script, "disks[0].path", owned+".qcow2", "disks[0].size", "1M")
	p.VM.Args = []string{"-serial", "file:" + owned + ".log", "-device", "virtio-rng-pci"}
	if said := fmt.Sprint(Host{StateDir: dir}.CheckMachine(t.Context(), p)); !strings.Contains(said, "got -S virtio-rng-pci.") {
		t.Error(said)
	}
}
