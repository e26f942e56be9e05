package coordinator

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/internal/fallback"
	"colod/internal/test/must"
)

// newPairWithSeeds returns two hosts whose seeds are filled with these letters. The fake QEMUs
// count as this process, so it keeps the seed of host a open.
func newPairWithSeeds(t *testing.T, a, b string) (p *testPair, replace func(host, letter string)) {
	p = newTestPair(t)
	p.EntryYAML = "    cdroms: [\"{dir}/seed.iso\"]\n"
	replace = func(host, letter string) {
		path := filepath.Join(p.Dir, host, "seed.iso")
		must.OK(t, os.WriteFile(path+".new", bytes.Repeat([]byte(letter), 4096), 0o600))
		must.OK(t, os.Rename(path+".new", path))
	}
	replace("a", a)
	replace("b", b)
	f, err := os.Open(filepath.Join(p.Dir, "a", "seed.iso"))
	must.OK(t, err)
	t.Cleanup(func() { f.Close() })
	return p, replace
}

func hasOtherCD(s api.PairStatus) bool {
	return slices.ContainsFunc(s.Fallbacks, func(f fallback.Fallback) bool { return f.Name == "other-cd" })
}

// TestReplacedCDIsNotCompared: the secondary needs the image that the primary's QEMU has open, also
// if colod has adopted that QEMU after the file was replaced.
func TestReplacedCDIsNotCompared(t *testing.T) {
	t.Parallel()
	p, replace := newPairWithSeeds(t, "x", "y")
	isUnprotected := func(s api.PairStatus) bool { return s.State == "solo" }
	p.start("a")
	p.await("a", "the VM's start", isUnprotected)
	replace("a", "y")
	p.hosts["a"].stop(t)
	p.start("a")
	p.await("a", "the adoption", isUnprotected)
	p.start("b")
	p.await("a", "the refusal", func(s api.PairStatus) bool { return strings.Contains(s.Reason, "other content") })
	replace("b", "x")
	p.protected("a", "b")
}

// TestOtherCDKeepsProtection: a host that has protected the VM does so again, and reports its CD.
func TestOtherCDKeepsProtection(t *testing.T) {
	t.Parallel()
	p, replace := newPairWithSeeds(t, "x", "x")
	p.start("a")
	p.start("b")
	p.await("b", "protection with equal CDs", func(s api.PairStatus) bool { return s.State == "protected" && !hasOtherCD(s) })
	p.hosts["b"].stop(t)
	p.await("a", "the loss of the secondary", func(s api.PairStatus) bool { return s.State == "solo" })
	replace("b", "y")
	p.start("b")
	p.await("a", "protection with the report", func(s api.PairStatus) bool { return s.State == "protected" && hasOtherCD(s) })
}
