package driver

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/driver/session"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/internal/fallback"
	"colod/internal/test/must"
	"colod/qmp"
)

func TestCheckProcessor(t *testing.T) {
	if got := describeCPU(qmp.Processor{CPU: "Haswell", Lacks: "hle, rtm"}); got != "Haswell,-hle,-rtm" {
		t.Errorf("the copy gets %s", got)
	}
	for name, c := range map[string]struct {
		own      qmp.Processor
		refusal  string
		warnings int
	}{
		"alike":           {qmp.Processor{Vendor: "GenuineIntel"}, "", 0},
		"older processor": {qmp.Processor{Lacks: "avx2"}, "lacks avx2", 0},
		"immune":          {qmp.Processor{Lacks: "taa-no, fb-clear, rfds-clear"}, "", 0},
		"not immune":      {qmp.Processor{Lacks: "mds-no, fb-clear"}, "lacks mds-no, which", 0},
		"affected by TAA": {qmp.Processor{Lacks: "taa-no", HasTSX: true}, "lacks taa-no", 0},
		"other vendor":    {qmp.Processor{Vendor: "AuthenticAMD"}, "", 1},
	} {
		set := fallback.NewSet(zerolog.Nop())
		s := &protection{Session: &session.Session{Ctx: set.Attach(t.Context())}}
		s.asked.CPU, s.asked.Vendor = "Haswell", "GenuineIntel"
		got := checkProcessor(c.own, s)
		if !strings.Contains(got, c.refusal) || (got == "") != (c.refusal == "") || len(set.List()) != c.warnings {
			t.Errorf("%s: %q, %v", name, got, set.List())
		}
	}
}

func TestOtherVendorIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		accel, cpu, vendor string
		ranHere, refused   bool
	}{
		"same vendor":         {"kvm", "Westmere", "AuthenticAMD", false, false},
		"other vendor":        {"kvm", "Westmere", "GenuineIntel", false, true},
		"emulated":            {"tcg", "Westmere", "GenuineIntel", false, false},
		"risk accepted":       {"kvm", "Westmere,vendor=GenuineIntel", "GenuineIntel", false, false},
		"a pair that has run": {"kvm", "Westmere", "GenuineIntel", true, false},
	} {
		d := &Driver{stateDir: t.TempDir(), cfg: &config.Pair{Name: "g"}}
		if c.ranHere {
			must.OK(t, statedir.NoteWorking(d.stateDir, d.cfg))
		}
		var asked pair.Prepare
		asked.Accel, asked.CPU, asked.Vendor = c.accel, c.cpu, c.vendor
		if err := d.checkVendor(&asked, []byte("model name\t: AMD EPYC 7313\n")); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSecondaryNeedsThePrimarysMTU(t *testing.T) {
	d, s := &Driver{cfg: &config.Pair{Network: config.Network{MTU: 1500}}}, &protection{}
	d.qemu.Store(&qemuHandle{QEMU: new(platformtest.QEMU)})
	d.Sessions.shared.Store(s)
	for need, fits := range map[int]bool{1400: true, 1500: true, 1501: false} {
		s.asked.MTUs = []int{need}
		if err := d.checkMTU(0); (err == nil) != fits {
			t.Errorf("the primary has MTU %d, and this host 1500: %v", need, err)
		}
	}
}
