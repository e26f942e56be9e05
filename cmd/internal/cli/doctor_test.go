package cli

import (
	"bytes"
	"strings"
	"testing"

	"colod/internal/sys/kvmprobe"
)

// TestDoctorTriesKVM: with and without --kvm, a device that opens is not enough for "ok".
func TestDoctorTriesKVM(t *testing.T) {
	cause := kvmprobe.Check()
	if cause == nil {
		return // whether a VM runs is then up to QEMU
	}
	for _, flags := range [][]string{nil, {"--kvm"}} {
		var said bytes.Buffer
		execute(t.Context(), "", append([]string{"doctor", "--qemu", "/bin/false"}, flags...), &said, &said)
		if !strings.Contains(said.String(), cause.Error()) || !strings.Contains(said.String(), kvmprobe.Cure) {
			t.Errorf("%q:\n%s", flags, &said)
		}
	}
}
