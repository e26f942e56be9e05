package storage

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
)

func TestContention(t *testing.T) {
	const ms = time.Millisecond
	idle, busy, gone := t.TempDir(), t.TempDir(), t.TempDir()
	setWaited := func(dir string, d time.Duration) {
		must.OK(t, os.WriteFile(filepath.Join(dir, "schedstat"), fmt.Appendf(nil, "999999999999 %d 7\n", d), 0o600))
	}
	waited, now := time.Hour, time.Unix(1, 0)
	setWaited(idle, waited)
	setWaited(busy, waited)
	c := newContention([]string{idle, busy, gone}, now)
	for _, step := range []struct {
		what         string
		after, waits time.Duration
		want         bool
	}{
		{"nothing is known", 0, 0, true},
		{"only waits from before", contentionHold, 0, false},
		{"a twentieth of the time", time.Second, 50 * ms, false},
		{"too short to tell", 10 * ms, 10 * ms, false},
		{"one of two processors, a fifth of the time", time.Second, 200 * ms, true},
		{"giving way has helped", time.Second, 0, true},
		{"and it stays so", time.Second, 0, false},
	} {
		now, waited = now.Add(step.after), waited+step.waits
		setWaited(busy, waited)
		if got := c.isPresent(now); got != step.want {
			t.Errorf("%s: %v", step.what, got)
		}
	}
}
