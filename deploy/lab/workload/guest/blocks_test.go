package guest

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestScatteredWritesHavePlacesOfTheirOwn(t *testing.T) {
	for _, places := range []int64{1, 2, 1024, 1 << 15} {
		q, seen := blockRequest{set: 128 << 20, places: places}, map[int64]bool{}
		for n := range places {
			off := q.locate(777 + n)
			if seen[off] || off%blockSize != 0 || off >= q.set {
				t.Fatalf("%d places: write %d is at byte %d", places, 777+n, off)
			}
			seen[off] = true
		}
	}
}

func TestBlocks(t *testing.T) {
	dir, mux := t.TempDir(), http.NewServeMux()
	if err := os.WriteFile(filepath.Join(dir, "vdb"), make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	blockDevices(dir).register(mux)
	const scattered = "vdb/scattered?set=1m&places=16&"
	for _, c := range []struct{ method, path, want string }{
		{"POST", scattered + "first=0&count=16&jobs=3", "16"},
		{"GET", scattered + "first=0&count=16", "16"},
		{"GET", scattered + "first=1&count=16", "write 16 is not at byte"},
		{"POST", scattered + "first=16&count=1&jobs=1", "1"},
		{"GET", scattered + "first=1&count=16", "16"},
		{"POST", scattered + "first=17&count=5&jobs=2&once=1", "5"},
		{"GET", scattered + "first=6&count=16", "16"},
		{"POST", "vdb/bulk?size=1m", "1048576"},
		{"GET", scattered + "first=1&count=16", "write 1 is not at byte"},
		{"GET", "vdb/bulk?first=4k&size=2m", "1044480"},
		{"POST", scattered + "count=1", "want 1 to 64 jobs"},
		{"POST", "vdb/scattered?set=1m&places=3&jobs=1", "want a power of two"},
		{"GET", "null/bulk?size=1", `disk "null"`},
	} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(c.method, "/blocks/"+c.path+"&cached=1", nil)) // not every file system has O_DIRECT
		if got := w.Body.String(); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s %s: got %q, want %q", c.method, c.path, got, c.want)
		}
	}
}
