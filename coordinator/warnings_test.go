package coordinator

import (
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/test/must"
)

// TestRunsWithWarnings: a configuration that colod config check refuses, and that has served until
// now, serves on; log and status name it.
func TestRunsWithWarnings(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	n := p.prepare("a")
	n.cfg.Warnings = config.Problems{{File: "colod.yaml", Line: 5, Column: 1, Key: "arbiter.file", What: "two directories", Cure: "use etcd"}}
	p.launch(n)
	var st *api.NodeStatus
	must.Come(t, "colod answers", func() (ok bool) {
		var err error
		st, err = n.client.Status(t.Context())
		return err == nil
	})
	if len(st.Warnings) != 1 || st.Warnings[0] != n.cfg.Warnings[0] {
		t.Errorf("status: %+v", st)
	}
	if want := "its configuration is not safe: colod.yaml:5:1: arbiter.file: two directories; use etcd"; !strings.Contains(n.log.String(), want) {
		t.Errorf("the log does not say %q:\n%s", want, n.log.String())
	}
}
