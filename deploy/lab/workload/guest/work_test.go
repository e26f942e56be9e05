package guest

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestWorks: the works that need no server do their work once.
func TestWorks(t *testing.T) {
	for _, w := range Works {
		if w.Name == "redis" || w.Software != "" {
			continue
		}
		done := make(chan bool, 1)
		go func() {
			defer close(done)
			w.do(func() { done <- true; runtime.Goexit() })
		}()
		if !<-done {
			t.Errorf("%s ended without a round", w.Name)
		}
	}
}

func TestCompile(t *testing.T) {
	need.File(t, "/usr/bin/gcc")
	dir, rounds := filepath.Join(t.TempDir(), "gcc"), 0
	err := compile(dir, "#include <string.h>\nsize_t f(const char *s) { return strlen(s); }\n", func() {
		if _, err := os.Stat(filepath.Join(dir, "source.o")); err != nil {
			t.Error(err)
		}
		if rounds++; rounds == 2 {
			os.Remove(filepath.Join(dir, "source.c"))
		}
	})
	if rounds != 2 || err == nil || !strings.Contains(err.Error(), "source.c: No such file") {
		t.Errorf("%d rounds, %v", rounds, err)
	}
}

// TestPgbench: with stand-ins for PostgreSQL's programs, the steps come in order, only seconds with
// transactions count, and what a program says of its failure is passed on.
func TestPgbench(t *testing.T) {
	programs := t.TempDir()
	write := func(name, script string) {
		t.Helper()
		must.OK(t, os.WriteFile(filepath.Join(programs, name), []byte("#!/bin/sh\n"+script), 0o755))
	}
	write("initdb", `mkdir "$PGDATA"`)
	write("pg_ctl", `[ -d "$PGDATA" ] && touch "$PGHOST/runs"`)
	write("pgbench", `[ -e "$PGHOST/runs" ] || exit 1
		case "$*" in *--initialize*) touch "$PGHOST/filled"; exit ;; esac
		[ -e "$PGHOST/filled" ] || exit 1
		{ echo "starting vacuum...end."; echo "progress: 1.0 s, 0.0 tps, lat"; echo "progress: 2.0 s, 120.0 tps, lat"; echo "connection lost"; } >&2
		exit 2`)
	rounds := 0
	if err := pgbench(t.TempDir(), programs, nil, func() { rounds++ }); rounds != 1 || err == nil || !strings.Contains(err.Error(), "connection lost") {
		t.Errorf("%d rounds, %v", rounds, err)
	}
	write("initdb", "echo no space >&2; exit 1")
	if err := pgbench(t.TempDir(), programs, nil, func() {}); err == nil || !strings.Contains(err.Error(), "no space") {
		t.Errorf("a failing initdb: %v", err)
	}
	if err := pgbench(t.TempDir(), filepath.Join(programs, "*", "bin"), nil, func() {}); err == nil {
		t.Error("no programs, no error")
	}
}
