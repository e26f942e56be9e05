package doctor

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"colod/coordinator/host/preflight"
	"colod/internal/test/must"
	"colod/qmp/qemutest"
)

func qemuFindings(ctx context.Context, withDisk bool) (fs []Finding) {
	qemu(ctx, func(check string, level Level, cure, format string, a ...any) {
		fs = append(fs, Finding{check, level, fmt.Sprintf(format, a...), cure})
	}, "", withDisk)
	return fs
}

// ownTempDir gives the proof a directory, and checks in the end that nothing is left there.
func ownTempDir(t *testing.T) {
	dir, err := os.MkdirTemp("", "") // short, for the sockets
	must.OK(t, err)
	t.Setenv("TMPDIR", dir)
	t.Cleanup(func() {
		if err := os.Remove(dir); err != nil {
			t.Error(err)
			os.RemoveAll(dir)
		}
	})
}

// TestProof: a QEMU with a good version and all commands is refused if it cannot do COLO.
func TestProof(t *testing.T) {
	for name, c := range map[string]struct {
		build    qemutest.Build
		withDisk bool
		level    Level
		want     string
	}{
		"the installed one":       {"", true, OK, "with a disk"},
		"an ordinary migration":   {qemutest.EndsMigration, true, Bad, "cannot protect a VM"},
		"a secondary that dies":   {qemutest.SecondaryDies, true, Bad, "the secondary reported: "},
		"no replication":          {qemutest.NoReplication, true, Bad, "left-out"},
		"no replication, no disk": {qemutest.NoReplication, false, OK, "without a disk"},
		"a disk that loses data":  {qemutest.LosesWrites, true, Bad, "does not hold what was written"},
	} {
		t.Run(name, func(t *testing.T) {
			qemutest.UseBuild(t, c.build)
			ownTempDir(t)
			fs := find(qemuFindings(t.Context(), c.withDisk), CheckCOLO)
			t.Log(fs)
			if len(fs) != 1 || fs[0].Level != c.level || !strings.Contains(fs[0].What, c.want) || (fs[0].Cure != "") != (c.level == Bad) {
				t.Errorf("%+v, want %s: %q", fs, c.level, c.want)
			}
		})
	}
}

func TestProofOnProxmox(t *testing.T) {
	qemutest.UseProxmox(t)
	fs := qemuFindings(t.Context(), true)
	if !Healthy(fs) || len(find(fs, CheckCOLO)) != 1 || !strings.Contains(fmt.Sprint(fs), "no out-of-band commands") {
		t.Errorf("%+v", fs)
	}
}

// TestProofInterrupted: Ctrl-C at any step leaves nothing behind.
func TestProofInterrupted(t *testing.T) {
	ownTempDir(t)
	for after := time.Millisecond; after < 300*time.Millisecond; after *= 2 {
		ctx, cancel := context.WithTimeout(t.Context(), after)
		_ = preflight.ProveCOLO(ctx, "", true)
		cancel()
	}
}

// TestProofWithoutVMs: a host is tried before it has its first VM, with the QEMU that VMs
// will get.
func TestProofWithoutVMs(t *testing.T) {
	qemutest.UseBuild(t, qemutest.NoReplication)
	cfg := parse(t, t.TempDir(), "", "")
	cfg.Pairs, cfg.Spare.Bridge = nil, "nobridge0"
	if fs := find(Run(t.Context(), Options{Config: cfg}), CheckCOLO); len(fs) != 1 || fs[0].Level != Bad {
		t.Errorf("%+v", fs)
	}
	cfg.Spare.QEMU = "qemu-nowhere"
	if fs := find(Run(t.Context(), Options{Config: cfg, KVM: true}), "qemu"); len(fs) != 1 || !strings.Contains(fs[0].What, "qemu-nowhere") {
		t.Errorf("with the test of KVM: %+v", fs)
	}
}
