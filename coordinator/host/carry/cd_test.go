package carry

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/syncwatch"
)

// A file that exists is never fetched again, so a power cut must not leave a part of one.
func TestCopyIsSynced(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		const content = "a CD"
		dir, sock := t.TempDir(), filepath.Join(t.TempDir(), "s")
		listener, err := net.Listen("unix", sock)
		must.OK(t, err)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, content) })}
		go server.Serve(listener)
		defer server.Close()

		path := filepath.Join(dir, "cd.iso")
		exists := func() bool { _, err := os.Stat(path); return err == nil }
		host := &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", sock) }}
		copyCD := func() error {
			return fetch(t.Context(), host, "http://colod/", path, int64(len(content)), new(progress))
		}
		if err := w.Fail(dir+"/*", copyCD); err == nil || exists() {
			t.Fatalf("the copy cannot be synced, and exists: %v; %v", exists(), err)
		}
		w.Require(t, dir, exists, copyCD)
	})
}
