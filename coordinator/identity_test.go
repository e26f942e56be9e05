package coordinator

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
)

// TestReplacedHost: the old machine takes the place of its successor. It starts nothing, the other
// host does not let it in, and the way back that its status names works.
func TestReplacedHost(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	state, aside := p.hosts["b"].cfg.StateDir, filepath.Join(t.TempDir(), "old")
	p.hosts["b"].stop(t)
	must.OK(t, os.CopyFS(aside, os.DirFS(state)))
	must.OK(t, os.RemoveAll(state))
	p.start("b")
	p.protected("a", "b")
	_, err := p.hosts["a"].client.Ask(t.Context(), "g", pair.OpSwitchover, -1)
	must.OK(t, err)
	p.protected("b", "a")
	_, err = p.hosts["b"].client.Ask(t.Context(), "g", pair.OpStop, 0)
	must.OK(t, err)

	p.hosts["b"].stop(t)
	must.OK(t, os.RemoveAll(state))
	must.OK(t, os.CopyFS(state, os.DirFS(aside)))
	b := p.start("b")
	id := filepath.Join(state, "installation.id")
	p.await("b", "the reason", func(s api.PairStatus) bool { return strings.Contains(s.Reason, "delete "+id) })
	if _, err := b.client.Do(t.Context(), "g", pair.OpStart, api.OpRequest{Force: true}); err == nil || !strings.Contains(err.Error(), "was replaced") {
		t.Errorf("a forced start on the old machine: %v", err)
	}
	p.await("a", "the refusal", func(s api.PairStatus) bool { return !s.Peer.Up && strings.Contains(s.Peer.Error, "was replaced") })

	b.stop(t)
	must.OK(t, os.Remove(id))
	p.start("b")
	_, err = p.hosts["a"].client.Ask(t.Context(), "g", pair.OpStart, -1)
	must.OK(t, err)
	p.protected("a", "b")
}

// TestCDReachesNewHost: a host that lacks the VM's CD gets it from the primary's.
func TestCDReachesNewHost(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	content, dir := bytes.Repeat([]byte("seed"), 100_000), t.TempDir()
	there, missing := filepath.Join(dir, "a", "seed.iso"), filepath.Join(dir, "b", "seed.iso")
	must.OK(t, os.Mkdir(filepath.Dir(there), 0o700))
	must.OK(t, os.WriteFile(there, content, 0o600))
	p.EntryYAML = "    cdroms: [" + there + "]\n"
	p.start("a")
	p.EntryYAML = "    cdroms: [" + missing + "]\n"
	p.start("b")
	p.protected("a", "b")
	if got, err := os.ReadFile(missing); err != nil || !bytes.Equal(got, content) {
		t.Errorf("the CD on b has %d of %d bytes: %v", len(got), len(content), err)
	}
	past, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_ = p.hosts["a"].client.Events(past, func(e api.Event) error { // it ends with the context
		if e.From == pair.Syncing.String() && e.State != pair.Protected.String() {
			t.Errorf("the copy of the CD counts as a failure: %s", e.Reason)
		}
		if e.State == pair.Protected.String() {
			cancel()
		}
		return nil
	})
}
