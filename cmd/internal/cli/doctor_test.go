package cli

import (
	"bytes"
	"strings"
	"testing"

	"colod/internal/sys/kvmprobe"
)

// TestDoctorTriesKVM: a device that opens is not enough for "ok".
func TestDoctorTriesKVM(t *testing.T) {
	cause := kvmprobe.Check()
	if cause == nil {
		return // whether a VM runs is then up to QEMU
	}
	var said bytes.Buffer
	execute(t.Context(), "", []string{"doctor", "--qemu", "/bin/false"}, &said, &said)
	if !strings.Contains(said.String(), cause.Error()) || !strings.Contains(said.String(), kvmprobe.Cure) {
		t.Error(&said)
	}
}
