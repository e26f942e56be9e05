package guest

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/deploy/lab/workload/client"
	"colod/internal/test/must"
)

func TestFilesAreCheckedByteByByte(t *testing.T) {
	store, mux := fileStore{InMemory: t.TempDir(), OnDisk: t.TempDir()}, http.NewServeMux()
	store.register(mux)
	srv := httptest.NewServer(mux)
	defer srv.Close()
	ctx := t.Context()
	files := client.Files{Dial: func(context.Context, int) (net.Conn, error) { return net.Dial("tcp", srv.Listener.Addr().String()) }}
	must.OK(t, files.Check(ctx, nil))

	const size = 2*fileChunk + 13
	written, uploaded := client.File{Place: InMemory, Number: 7}, client.File{Place: OnDisk, Number: 8}
	want := map[client.File]int64{written: size, uploaded: size}
	must.OK(t, files.Write(ctx, written, size, 1<<30))
	must.OK(t, files.Upload(ctx, uploaded, size, 0))
	must.OK(t, files.Read(ctx, uploaded, size, 1<<30))
	must.OK(t, files.Check(ctx, want))

	fails := func(what, message string) {
		t.Helper()
		if err := files.Check(ctx, want); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("%s: got %v, want an error with %q", what, err, message)
		}
	}
	for f := range want {
		path := filepath.Join(store[f.Place], FilePrefix+filepath.Base(f.String()))
		data, err := os.ReadFile(path)
		must.OK(t, err)
		must.OK(t, os.WriteFile(path, data[:size-1], 0o600))
		fails("a short file", "it has")
		data[size-1] ^= 1
		must.OK(t, os.WriteFile(path, data, 0o600))
		fails("a wrong bit", f.String()+": byte 262156 is")
		must.OK(t, files.Remove(ctx, f))
		fails("a missing file", "it has")
		must.OK(t, files.Write(ctx, f, size, 0))
	}
}

// TestDifferingFilesShareNoChunk: two copies of a VM that get the same request write other
// bytes.
func TestDifferingFilesShareNoChunk(t *testing.T) {
	const size = 2*fileChunk + 13
	var copies [2][]byte
	for i := range copies {
		store, mux := fileStore{InMemory: t.TempDir()}, http.NewServeMux()
		store.register(mux)
		srv := httptest.NewServer(mux)
		defer srv.Close()
		files := client.Files{Dial: func(context.Context, int) (net.Conn, error) { return net.Dial("tcp", srv.Listener.Addr().String()) }}
		must.OK(t, files.WriteDiffering(t.Context(), client.File{Place: InMemory, Number: 7}, size, 0))
		var err error
		copies[i], err = os.ReadFile(filepath.Join(store[InMemory], FilePrefix+"7"))
		must.OK(t, err)
	}
	for at := 0; at < size; at += fileChunk {
		if string(copies[0][at:at+8]) == string(copies[1][at:at+8]) {
			t.Errorf("both copies have the same bytes at %d", at)
		}
	}
}
