package backup

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestCodeOfRefusal: backup --all goes by the code or the HTTP status, and not by the text.
func TestCodeOfRefusal(t *testing.T) {
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{409, `{"error": "other words", "code": "temporary"}`, api.CodeTemporary},
		{409, `{"error": "other words", "code": "no_disks"}`, api.CodeNoDisks},
		{200, `{"error": "other words", "code": "temporary"}`, api.CodeTemporary},
		{200, ``, api.CodeTemporary}, // the daemon has died
		{503, `{"error": "other words"}`, api.CodeTemporary},
		{409, `{"error": "other words"}`, ""},
	} {
		socket := filepath.Join(t.TempDir(), "s")
		ln, err := net.Listen("unix", socket)
		must.OK(t, err)
		srv := &httptest.Server{Listener: ln, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			if c.body != "" {
				fmt.Fprintln(w, c.body)
			}
		})}}
		srv.Start()
		_, err = Take(t.Context(), api.NewClient(socket), Options{VM: "g", To: filepath.Join(t.TempDir(), "g.qcow2")})
		srv.Close()
		if got := api.CodeOf(err); err == nil || got != c.want {
			t.Errorf("%d %s: code %q of %v, want %q", c.status, c.body, got, err, c.want)
		}
	}
}

// TestWatchBackup: a slow backup has all the time that it needs. One that hangs fails, although it
// ignores its context.
func TestWatchBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, mounted := time.Now(), make(chan struct{})
		defer close(mounted)
		_, err := watchBackup(t.Context(), Options{VM: "g"}, func(_ context.Context, o Options) (Outcome, error) {
			for range 10 {
				time.Sleep(backupStall / 2)
				o.Progress("", api.BackupProgress{})
			}
			<-mounted
			return Outcome{}, nil
		})
		if took := time.Since(began); err == nil || api.CodeOf(err) != "" || took != 6*backupStall+backupCleanup {
			t.Errorf("after %s: %v", took, err)
		}
	})
}
