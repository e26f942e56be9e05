package coordinator

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/host/platformtest"
	"colod/internal/test/must"
)

// TestStartsSlowDown: the first failures cost no time, later ones more and more up to a limit, and
// an orderly end or some time of service forgets them.
func TestStartsSlowDown(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "run")
	var waits []time.Duration
	for range 12 {
		waits = append(waits, beginStart(dir).delay())
	}
	for i, d := range waits {
		if i <= quickStarts && d != 0 || i > quickStarts && (d < waits[i-1] || d == 0 || d > longestWait) {
			t.Fatalf("waits: %v", waits)
		}
	}
	if waits[11] != longestWait {
		t.Errorf("waits: %v", waits)
	}
	beginStart(dir).succeeded()
	if d := beginStart(dir).delay(); d != 0 {
		t.Errorf("after a success: %s", d)
	}
	must.OK(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	if d := beginStart(filepath.Join(dir, "file")).delay(); d == 0 {
		t.Error("a run_dir that cannot be made costs no time")
	}
}

// TestStoppedWhileItWaits: systemctl restart after a repair starts colod at once.
func TestStoppedWhileItWaits(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	cfg := p.Config("a")
	for range 20 {
		beginStart(cfg.RunDir)
	}
	log := &platformtest.Log{}
	n, err := NewDaemon(Options{Config: cfg, Platform: platformtest.NewPlatform(cfg, p.Hosts), Log: zerolog.New(log)})
	must.OK(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	must.Come(t, "the wait", func() bool { return strings.Contains(log.String(), "the last 20 starts have failed") })
	cancel()
	must.OK(t, <-done)
	if d := beginStart(cfg.RunDir).delay(); d != 0 {
		t.Errorf("the next start waits %s", d)
	}
}
