package coordinator

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/host/platform"
	"colod/internal/test/must"
)

// TestOnlyCopyIsNotFenced: the takeover of one VM must not switch off the host of an unprotected
// one.
func TestOnlyCopyIsNotFenced(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	ran := filepath.Join(p.Dir, "ran")
	p.EntryYAML = "    fencing: {required: true, command: [/bin/touch, " + ran + "]}\n" + p.describeSecondVM("br0", "")
	p.start("a")
	b := p.start("b")
	p.awaitProtection("g", 0)
	p.awaitProtection("h", 0)
	p.mustSet("a", "h", "auto_protect", "false")
	p.awaitValue("a", "h", "auto_protect", "false")
	p.Hosts.QEMU(platform.VMDir(b.cfg.RunDir, "h")).Die("signal: killed")
	must.Come(t, "h alone on a", func() bool { st, _ := p.hosts["a"].daemon.VMStatus("h"); return st.State == "solo" })
	p.cutPower("a")
	p.awaitVM("b", "g", "the takeover of g", func(s api.PairStatus) bool { return s.State == "solo" })
	if _, err := os.Stat(ran); err == nil || !strings.Contains(b.log.String(), "host a may have the only copy of VM h") {
		t.Errorf("the command's trace: %v; the log:\n%s", err, b.log)
	}
}
