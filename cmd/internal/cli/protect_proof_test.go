package cli

import (
	"context"
	"slices"
	"strings"
	"testing"

	"colod/cmd/internal/admin/configfile"
	"colod/cmd/internal/admin/doctor"
	"colod/qmp/qemutest"
)

// TestProtectProvesCOLO: the VM keeps running where QEMU could not protect it, on either host.
func TestProtectProvesCOLO(t *testing.T) {
	for name, c := range map[string]struct {
		here    qemutest.Build
		files   map[string]string
		want    string
		vmStays bool
	}{
		"this host": {here: qemutest.SecondaryDies, want: "cannot protect a VM", vmStays: true},
		"the other host": {files: map[string]string{"refusal": "it cannot"},
			want: "host b: it cannot", vmStays: true},
		"no answer": {files: map[string]string{"no-answer": ""}, want: "host b: it has not checked the VM", vmStays: true},
		"a faulty version with the repair": {files: map[string]string{"qemu-b": "8.2.2"},
			want: "take VM 100 out of them"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newProtectSite(t)
			qemutest.UseBuild(t, c.here)
			configfile.RunDoctor = func(ctx context.Context, opt doctor.Options) []doctor.Finding { // the site has no bridge and no certificates
				return slices.DeleteFunc(doctor.Run(ctx, opt), func(f doctor.Finding) bool { return f.Check != doctor.CheckCOLO })
			}
			for file, text := range c.files {
				s.write(file, text)
			}
			code, said := s.protect(t.Context(), "100", "--yes")
			if (code != exitOK) != c.vmStays || (s.read("state") == "running\n") != c.vmStays || !strings.Contains(said, c.want) {
				t.Errorf("exit status %d, the VM is %s%s\nwant %q", code, s.read("state"), said, c.want)
			}
		})
	}
}
