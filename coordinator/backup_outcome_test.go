package coordinator

import (
	"testing"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestBackupOutcomeIsShared: the other host learns of a successful backup, but not of a failed one.
// The success clears that host's own failure only if both are about the same directory.
func TestBackupOutcomeIsShared(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	for _, c := range []struct{ host, path, failure, wantOnB string }{
		{"a", "/nas/g/1/g-disk0.qcow2", "", "a /nas/g/1/g-disk0.qcow2"},
		{"a", "/nas", "no room", "a /nas/g/1/g-disk0.qcow2"},
		{"b", "/nas", "no mount", "b /nas"},
		{"a", "/usb/g/2/g-disk0.qcow2", "", "b /nas"},
		{"a", "/nas/g/3/g-disk0.qcow2", "", "a /nas/g/3/g-disk0.qcow2"},
	} {
		must.OK(t, p.hosts[c.host].client.ReportBackup(t.Context(), "g", api.BackupOutcome{Path: c.path, Error: c.failure}))
		st, err := p.hosts["b"].client.Status(t.Context())
		must.OK(t, err)
		if got := st.Pairs[0].LastBackup; got == nil || got.Node+" "+got.Path != c.wantOnB {
			t.Fatalf("after %+v, node b has %+v", c, got)
		}
	}
}
