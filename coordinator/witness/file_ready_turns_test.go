package witness

import (
	"sync"
	"testing"

	"colod/internal/test/must"
)

// TestReadyAtOnce: a rollback asks while the supervision does. Neither takes the other for a hang.
func TestReadyAtOnce(t *testing.T) {
	f, err := OpenFile(t.TempDir())
	must.OK(t, err)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			if err := f.Ready(t.Context(), "g"); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}
