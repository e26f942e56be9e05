package cli

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"colod/cmd/internal/admin/doctor"
	"colod/cmd/internal/cli/clitest"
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

// TestNewSiteIsNotReady: doctor and the end of setup name the commands for backups and messages.
func TestNewSiteIsNotReady(t *testing.T) {
	site := clitest.NewSite(clitest.NewStatus())
	socket := serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(site) }))
	var ending bytes.Buffer
	printSetupGaps(&ending, doctor.ListSetupGaps(t.Context(), socket))
	_, out, _ := runLine(t, socket, "doctor --qemu /bin/false")
	for _, said := range []string{ending.String(), out} {
		if !strings.Contains(said, "colod set backup.to=") || !strings.Contains(said, "colod set mail.to=") {
			t.Error(said)
		}
	}
}
