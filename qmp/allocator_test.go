package qmp

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

func TestPreload(t *testing.T) {
	for _, c := range []struct{ env, want []string }{
		{nil, []string{"LD_PRELOAD=/j.so"}},
		{[]string{"A=b"}, []string{"A=b", "LD_PRELOAD=/j.so"}},
		{[]string{"LD_PRELOAD=/shim.so", "A=b"}, []string{"LD_PRELOAD=/shim.so:/j.so", "A=b"}},
		{[]string{"LD_PRELOAD="}, []string{"LD_PRELOAD=/j.so"}},
	} {
		before := slices.Clone(c.env)
		if got := preload(c.env, "/j.so"); !slices.Equal(got, c.want) {
			t.Errorf("%q: %q, want %q", c.env, got, c.want)
		}
		if !slices.Equal(before, c.env) {
			t.Errorf("the caller's environment was changed: %q", c.env)
		}
	}
}

func TestFindJemalloc(t *testing.T) {
	none, some := t.TempDir(), t.TempDir()
	want := filepath.Join(some, "libjemalloc.so.2")
	must.OK(t, os.WriteFile(want, nil, 0o600))
	if got := findJemalloc([]string{none, some}); got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got := findJemalloc([]string{none}); got != "" {
		t.Errorf("found %q where there is none", got)
	}
}

// A real QEMU runs with it: make setup installs the library.
func TestRealQEMUWithJemalloc(t *testing.T) {
	library := Jemalloc()
	if library == "" {
		need.That(t, false, "jemalloc: sudo make setup installs it")
	}
	cfg := testConfig(t, "guest1")
	cfg.Allocator = library
	v := launch(t, cfg, false)
	maps, err := os.ReadFile("/proc/" + strconv.Itoa(v.PID()) + "/maps")
	must.OK(t, err)
	if !strings.Contains(string(maps), "libjemalloc") {
		t.Errorf("QEMU runs without %s; it said: %s", library, v.LogTail())
	}
	if s, err := v.QueryStatus(testContext(t, 10*time.Second)); err != nil || !s.Running {
		t.Errorf("%+v, %v", s, err)
	}
}
