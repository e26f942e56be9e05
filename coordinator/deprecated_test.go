package coordinator

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestDeprecatedClientRecord: the former signature of Record asks for the guest's only network
// card.
func TestDeprecatedClientRecord(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "colod-") // t.TempDir's path can be too long for a socket
	must.OK(t, err)
	defer os.RemoveAll(dir)
	listener, err := net.Listen("unix", filepath.Join(dir, "api"))
	must.OK(t, err)
	echo := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		io.WriteString(w, r.URL.Path+" "+string(body))
	})}
	go echo.Serve(listener)
	defer echo.Close()

	var got bytes.Buffer
	_, err = NewClient(listener.Addr().String()).Record(t.Context(), "web", time.Second, &got)
	must.OK(t, err)
	if want := `/v1/pairs/web/record {"for":"1s"}`; string(bytes.TrimSpace(got.Bytes())) != want {
		t.Errorf("the request is %q, want %q", &got, want)
	}
}
