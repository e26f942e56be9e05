package diskwrites

import (
	"fmt"
	"testing"
	"time"

	"colod/bench/rig"
)

func TestPlan(t *testing.T) {
	for _, c := range []struct {
		options rig.Options
		want    string // systems and number of loads
	}{
		{rig.Options{}, "[native qemu qemu-250 base colod] 6"},
		{rig.Options{Quick: true}, "[colod] 6"},
		{rig.Options{System: "colod,native", Case: "scattered,reprotect"}, "[native colod] 2"},
	} {
		p, err := makePlan(c.options)
		if got := fmt.Sprint(p.systems, len(p.loads)); err != nil || got != c.want {
			t.Errorf("-system %q -case %q: got %s, %v; want %s", c.options.System, c.options.Case, got, err, c.want)
		}
	}
	if _, err := makePlan(rig.Options{System: "colod,xen"}); err == nil {
		t.Error("an unknown system is accepted")
	}
}

func TestBusiestThreadIsNoVCPU(t *testing.T) {
	qemu, daemon := process{"QEMU on a", 10, true}, process{"colod on a", 20, false}
	before := map[thread]time.Duration{{qemu, 10}: 100, {qemu, 11}: 5000, {daemon, 21}: 9000}
	after := map[thread]time.Duration{{qemu, 10}: 140, {qemu, 11}: 5900, {qemu, 12}: 7, {daemon, 21}: 9030}
	if got, want := compareThreads(before, after), (usage{77, 40, "the main thread of QEMU on a"}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestDiskCounts(t *testing.T) {
	const withoutFlushes = "  1 2 3 4  5 6 70 8  0 10 11  12 13 14 15"
	if got, err := parseDiskCounts(withoutFlushes + "  16 17\n"); err != nil || got != (diskCounts{70 * 512, 16}) {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := parseDiskCounts(withoutFlushes); err == nil {
		t.Error("a kernel that counts no flushes is accepted")
	}
}
