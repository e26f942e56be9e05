package cli

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"colod/cmd/internal/cli/clitest"
	"colod/internal/test/must"
)

// TestRepairAsksBeforeItMayOverwrite: a repair that has failed leaves the VM unprotected, and the
// next one can overwrite images. Only a person's answer or --force allows that.
func TestRepairAsksBeforeItMayOverwrite(t *testing.T) {
	for _, c := range []struct {
		state, flags string
		isRepaired   bool
	}{
		{"protected", "", true}, {"checkpointing", "", true}, {"solo", "--force", true},
		{"solo", "", false}, {"solo", "--yes", false}, {"solo", "--json", false}, {"syncing", "", false},
	} {
		st, socket := clitest.NewStatus("web1"), filepath.Join(t.TempDir(), "s")
		st.Pairs[0].State = c.state
		var isRepaired, hasWaited, mayOverwrite atomic.Bool
		mux := http.NewServeMux()
		mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(st) })
		mux.HandleFunc("POST /v1/pairs/web1/disks/repair", func(_ http.ResponseWriter, r *http.Request) {
			isRepaired.Store(true)
			mayOverwrite.Store(r.URL.Query().Get("overwrite") == "true")
		})
		mux.HandleFunc("POST /v1/pairs/web1/wait", func(w http.ResponseWriter, _ *http.Request) {
			hasWaited.Store(true)
			_, _ = w.Write([]byte("{}"))
		})
		l, err := net.Listen("unix", socket)
		must.OK(t, err)
		defer l.Close()
		go func() { _ = http.Serve(l, mux) }()
		code, out, said := colodRun(append(strings.Fields("disk repair web1 --no-wait "+c.flags), "--socket", socket)...)
		if isRepaired.Load() != c.isRepaired || (code == exitOK) != c.isRepaired || strings.Contains(out+said, "add --force") == c.isRepaired {
			t.Errorf("%+v: exit status %d, %s%s", c, code, out, said)
		}
		if !hasWaited.Load() || mayOverwrite.Load() != (c.flags == "--force") {
			t.Errorf("%+v: has waited: %t, allows to overwrite: %t", c, hasWaited.Load(), mayOverwrite.Load())
		}
	}
}
