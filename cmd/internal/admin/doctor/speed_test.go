package doctor

import (
	"os"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/syncwatch"
)

func TestSlowStateDir(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		dir := t.TempDir()
		var got []Level
		w.Watch(func() {
			timeStateDir(t.Context(), func(_ string, l Level, _, format string, a ...any) {
				t.Logf(format, a...)
				got = append(got, l)
			}, dir)
		}, func(string) bool { time.Sleep(30 * time.Millisecond); return true })
		left, err := os.ReadDir(dir)
		if must.OK(t, err); len(got) != 1 || got[0] != Note || len(left) > 0 {
			t.Errorf("findings %v, and the files %v", got, left)
		}
	})
}
