// Package vmlab makes labs for benchmarks with real virtual machines: named after this process, and
// always taken down.
package vmlab

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"colod/bench/rig"
	"colod/deploy/lab"
	"colod/internal/sys/priority"
)

// prefix of the labs' names: prefix, process in base 36, hyphen, number in base 36.
const prefix = "bn"

var labs atomic.Int64

// Sweep takes down the labs of benchmarks that were killed.
func Sweep(ctx context.Context, log func(string, ...any)) error {
	dirs, _ := filepath.Glob("/run/colod-lab/" + prefix + "*-*")
	for _, d := range dirs {
		name := filepath.Base(d)
		number, _, _ := strings.Cut(strings.TrimPrefix(name, prefix), "-")
		pid, err := strconv.ParseInt(number, 36, 64)
		if err != nil || pid < 1 || syscall.Kill(int(pid), 0) == nil {
			continue
		}
		log("taking down the lab %s of a benchmark that was killed", name)
		if err := lab.Down(ctx, name); err != nil {
			return fmt.Errorf("take down lab %s: %w", name, err)
		}
	}
	return nil
}

// Program is a colod binary that can run in the VM too: COLOD_PROGRAM, or a binary that is built
// here.
func Program(t *rig.TB) string {
	if p := os.Getenv("COLOD_PROGRAM"); p != "" {
		return p
	}
	p := filepath.Join(t.TempDir(), "colod")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-ldflags", "-s -w", "-o", p, "colod/cmd/colod")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build colod: %v: %s (COLOD_PROGRAM names one that is built)", err, out)
	}
	return p
}

// Up makes a lab. Its name is chosen here. The caller takes it down; the end of the scenario does
// so too. An unprotected VM gets the scheduling policy that colod gives to its VMs.
func Up(t *rig.TB, opt lab.Options) (*lab.Lab, error) {
	opt.Name = prefix + strconv.FormatInt(int64(os.Getpid()), 36) + "-" + strconv.FormatInt(labs.Add(1), 36)
	l, err := lab.Up(t.Context(), opt)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() {
		if _, err := os.Stat(l.Dir()); err == nil {
			if err := Down(l); err != nil {
				t.Errorf("%v", err)
			}
		}
	})
	if !opt.Native {
		return l, nil
	}
	pid, err := l.FindQEMU(lab.HostA)
	if err != nil {
		return nil, err
	}
	return l, priority.Batch(pid, true)
}

// Down takes a lab down, however the run ended.
func Down(l *lab.Lab) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return l.Down(ctx)
}
