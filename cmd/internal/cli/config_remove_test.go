package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/cmd/internal/cli/clitest"
	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestRemoveWarnsOfARunningVM: the entry is removed in any case, and only standard error
// differs.
func TestRemoveWarnsOfARunningVM(t *testing.T) {
	stopped, foreign := clitest.NewStatus("guest1"), clitest.NewStatus("guest1")
	stopped.Pairs[0] = api.PairStatus{Pair: "guest1", State: "stopped"}
	foreign.Node = "c"
	for name, c := range map[string]struct {
		socket string
		warns  bool
	}{
		"it runs":               {serveAnswer(t, clitest.NewStatus("other", "guest1")), true},
		"it is stopped":         {serveAnswer(t, stopped), false},
		"another guest runs":    {serveAnswer(t, clitest.NewStatus("other")), false},
		"another node's daemon": {serveAnswer(t, foreign), false},
		"no daemon":             {filepath.Join(t.TempDir(), "none"), false},
	} {
		file := filepath.Join(t.TempDir(), "colod.yaml")
		must.OK(t, os.WriteFile(file, []byte(strings.Replace(rightConfig, "pairs:", "spare: {bridge: br0}\npairs:", 1)), 0o600))
		t.Setenv("COLOD_SOCKET", c.socket)
		var out, errs strings.Builder
		code := execute(t.Context(), "", []string{"config", "remove", "guest1", "--config", file}, &out, &errs)
		warns := strings.Contains(errs.String(), "guest1 still runs on host a") && strings.Contains(errs.String(), "colod delete guest1")
		if code != exitOK || out.String() != file+" no longer has VM guest1; the old file is "+file+"~\n" || warns != c.warns {
			t.Errorf("%s: exit status %d, %q, %q", name, code, &out, &errs)
		}
	}
}
