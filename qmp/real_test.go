package qmp

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"colod/internal/test/conntest"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qmptest"
	"colod/qmp/relay"
)

// The tests named TestReal use the installed QEMU. Their VM runs only the firmware, which finds
// nothing to boot: enough for everything but the VM's memory and network.

func TestMain(m *testing.M) {
	if dir := os.Getenv(launchHelperEnv); dir != "" {
		launchHelper(dir)
	}
	if dir := os.Getenv(probeHelperEnv); dir != "" {
		probeHelper(dir)
	}
	if text := os.Getenv(intruderEnv); text != "" {
		intruder(text)
	}
	end := qmptest.Tidy()
	before := len(openFiles())
	code := m.Run()
	if code == 0 {
		if err := goleak.Find(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
		// The runtime keeps a few for itself from the first network use on.
		if after := openFiles(); len(after) > before+4 {
			fmt.Fprintf(os.Stderr, "%d open files before the tests, after them: %q\n", before, after)
			code = 1
		}
	}
	end()
	os.Exit(code)
}

// openFiles lists what the process's descriptors are.
func openFiles() (names []string) {
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return nil
	}
	for _, e := range entries {
		name, _ := os.Readlink("/proc/self/fd/" + e.Name())
		names = append(names, name)
	}
	return names
}

var buildShim = sync.OnceValues(func() (string, error) {
	if so := os.Getenv("COLOD_TCG_SHIM"); so != "" { // where there is no compiler
		return so, nil
	}
	dir, err := os.MkdirTemp("", "colod-shim-")
	if err != nil {
		return "", err
	}
	so := filepath.Join(dir, "tcg-shim.so")
	out, err := exec.Command("cc", "-O2", "-shared", "-fPIC", "-o", so, "../deploy/lab/shim/tcg-shim.c", "-ldl").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("compile TCG shim: %w: %s", err, out)
	}
	return so, nil
})

func testContext(t testing.TB, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// testConfig is a small VM with a run directory of its own.
func testConfig(t testing.TB, name string) QEMUConfig {
	t.Helper()
	if os.Getenv("COLOD_TCG_SHIM") == "" {
		need.Programs(t, "cc")
	}
	need.QEMU(t)
	so, err := buildShim()
	must.OK(t, err)
	dir, err := os.MkdirTemp("", "colod-qmp-") // t.TempDir's path is too long for a socket
	must.OK(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return QEMUConfig{Name: name, Binary: os.Getenv("COLOD_QEMU"), Accel: TCG, Memory: 64 << 20, RunDir: filepath.Join(dir, name), Env: []string{"LD_PRELOAD=" + so}}
}

func launch(t testing.TB, cfg QEMUConfig, incoming bool) *QEMU {
	t.Helper()
	v, err := Launch(testContext(t, 30*time.Second), cfg, incoming)
	must.OK(t, err)
	endAtCleanup(t, v)
	return v
}

func endAtCleanup(t testing.TB, v *QEMU) {
	t.Cleanup(func() {
		if err := v.Kill(testContext(t, 20*time.Second)); err != nil {
			t.Error(err)
		}
		v.Close()
	})
}

// pair is two QEMUs in COLO with relays and TCP between them.
type pair struct {
	p, s   *QEMU
	rp, rs *relay.Relay
}

// protect makes s, launched with incoming, the secondary of p.
func protect(t testing.TB, p, s *QEMU, opt relay.Options) *pair {
	t.Helper()
	ctx := testContext(t, 60*time.Second)
	a, b := conntest.Loopback(t)
	in := filepath.Join(s.RunDir(), "state-in.sock")
	out := filepath.Join(p.RunDir(), fmt.Sprintf("state-%d.sock", s.PID()))
	must.OK(t, s.PrepareSecondary(ctx, in))
	rs, err := relay.NewSecondary(ctx, b, in, relay.Options{})
	must.OK(t, err)
	t.Cleanup(rs.Cut)
	rp, err := relay.NewPrimary(out, func(context.Context) (net.Conn, error) { return a, nil }, opt)
	must.OK(t, err)
	t.Cleanup(rp.Cut)
	if _, err := p.StartColo(ctx, out); err != nil {
		t.Fatal(err)
	}
	return &pair{p: p, s: s, rp: rp, rs: rs}
}

func startPair(t testing.TB) *pair {
	t.Helper()
	p := launch(t, testConfig(t, "p"), false)
	s := launch(t, testConfig(t, "s"), true)
	return protect(t, p, s, relay.Options{})
}

// TestRealStart shows what becomes of a QEMU whose COLO is broken (COLOD_QEMU naming a 10.0.2): it
// is found out, with a sentence, and its VM keeps running. Every other QEMU enters COLO.
func TestRealStart(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	p, s := launch(t, testConfig(t, "p"), false), launch(t, testConfig(t, "s"), true)
	out, cut := join(t, p, s, math.Inf(1))
	_, err := p.StartColo(ctx, out)
	if v := p.Version(); v.Major == 10 && v.Less(10, 0, 3) {
		if !errors.Is(err, ErrColoBroken) || !strings.Contains(err.Error(), p.Version().String()+" cannot run COLO") {
			t.Errorf("QEMU %s: %v", p.Version(), err)
		}
		t.Log(err)
	} else if err != nil {
		t.Error(err)
	}
	if st, err := p.QueryStatus(ctx); err != nil || !st.Running {
		t.Errorf("guest does not run: %+v, %v", st, err)
	}
	// A VM can be tried again after a start that failed for another reason.
	if err == nil {
		cut()
		if _, err := p.LostHeartbeat(ctx); err != nil {
			t.Error(err)
		}
	}
	var failed *MigrationError
	if _, err := p.StartColo(ctx, out+".nobody"); !errors.As(err, &failed) {
		t.Errorf("start towards nobody: %v, want a MigrationError", err)
	}
	if st, err := p.QueryStatus(ctx); err != nil || !st.Running {
		t.Errorf("guest does not run: %+v, %v", st, err)
	}
}
