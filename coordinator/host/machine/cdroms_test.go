package machine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/qmp"
)

// TestOtherCDROM: a secondary is refused with the CD that this host lacks, or has in another size
// than the primary's.
func TestOtherCDROM(t *testing.T) {
	dir := t.TempDir()
	seed, gone := filepath.Join(dir, "seed.iso"), filepath.Join(dir, "gone.iso")
	must.OK(t, os.WriteFile(seed, make([]byte, 1000), 0o600))
	p := &config.Pair{CDROMs: []string{seed, gone}}
	if got := CDROMSizes(p); len(got) != 2 || got[0] != 1000 || got[1] != 0 {
		t.Errorf("sizes %v", got)
	}
	for _, c := range []struct {
		cdroms  []string
		primary []int64
		want    string
	}{
		{[]string{seed}, []int64{1000}, ""},
		{[]string{seed}, []int64{0}, ""}, // the primary's QEMU has it open, and its name is gone
		{[]string{seed}, []int64{2048}, seed + " has 1000 bytes on host b, and 2048 on host a: copy it from host a"},
		{[]string{seed, gone}, []int64{1000, 7}, "host b: the CD image " + gone + " does not exist on this host: copy it"},
		{nil, nil, ""},
	} {
		got := OtherCDROM(&config.Pair{CDROMs: c.cdroms}, &pair.Prepare{CDROMs: c.primary}, "b", "a")
		if c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%v, primary %v: %q, want %q", c.cdroms, c.primary, got, c.want)
		}
	}
	running := []foreignDisk{{Node: qmp.CDROMNode(0), Size: 1024}} // in sectors
	if got := compareCDROMs(&config.Pair{CDROMs: []string{seed}}, running); len(got) > 0 {
		t.Errorf("a VM with this CD does not fit: %+v", got)
	}
	running[0].Size = 2048
	if got := compareCDROMs(&config.Pair{CDROMs: []string{seed}}, running); len(got) != 1 {
		t.Errorf("a VM with another CD: %+v", got)
	}
}

// TestFingerprintCDROMs: the number of CDs is part of the VM's machine.
func TestFingerprintCDROMs(t *testing.T) {
	none, one, other := Fingerprint(&config.Pair{}), Fingerprint(&config.Pair{CDROMs: []string{"/a"}}), Fingerprint(&config.Pair{CDROMs: []string{"/b"}})
	if none == one || one != other {
		t.Errorf("none %s, one %s, another one %s", none, one, other)
	}
}

// TestCDROMOfSameSize: a seed that was made again has the size of the old one.
func TestCDROMOfSameSize(t *testing.T) {
	p := &config.Pair{CDROMs: []string{filepath.Join(t.TempDir(), "seed.iso")}}
	image := make([]byte, 366<<10)
	must.OK(t, os.WriteFile(p.CDROMs[0], image, 0o600))
	primary := new(pair.Prepare)
	cds := OpenCDROMs(p, 0) // no such process
	defer cds.Close()
	cds.Describe(p, primary)
	if why := OtherCDROM(p, primary, "b", "a"); why != "" {
		t.Errorf("an equal image: %s", why)
	}
	image[len(image)-1]++
	must.OK(t, os.WriteFile(p.CDROMs[0], image, 0o600))
	if why := OtherCDROM(p, primary, "b", "a"); !strings.Contains(why, "other content on host b than on host a") {
		t.Errorf("another image: %q", why)
	}
}
