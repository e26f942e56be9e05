package qmp

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestRealAbilities: the library's types still fit what this QEMU answers.
func TestRealAbilities(t *testing.T) {
	need.QEMU(t)
	a, err := FindAbilities(testContext(t, 30*time.Second), "", TCG)
	must.OK(t, err)
	if !a.HasMachine("pc") || !slices.ContainsFunc(a.Machines, func(m string) bool { return len(m) > len("pc-i440fx-") && m[:10] == "pc-i440fx-" }) {
		t.Errorf("machine types %q", a.Machines)
	}
	if lacks, ok := a.Lacking("qemu64"); !ok || len(lacks) > 0 {
		t.Errorf("qemu64 lacks %q, known %v", lacks, ok)
	}
	if lacks, _ := a.Lacking("Skylake-Server"); !slices.Contains(lacks, "avx512f") {
		t.Errorf("emulated, Skylake-Server lacks %q, and not avx512f", lacks)
	}
	if _, ok := a.Lacking("none"); ok {
		t.Error("a model that QEMU does not have is known")
	}
}

// TestRealSpeculationFlags: with each accelerator of this host, a VM gets all flags that the host
// offers.
func TestRealSpeculationFlags(t *testing.T) {
	need.QEMU(t)
	ctx := testContext(t, time.Minute)
	path, err := lookBinary("")
	must.OK(t, err)
	for i, a := range HostAbilities(ctx, "") {
		accel := []Accel{TCG, KVM}[i]
		t.Logf("%s: %q", accel, a.SpeculationFlags)
		cpu := strings.Join(append([]string{"base,enforce"}, a.SpeculationFlags...), ",+")
		q, err := startBare(ctx, path, t.TempDir(), "-machine", "pc,accel="+accel.String(), "-cpu", cpu, "-S")
		must.OK(t, err)
		q.end()
	}
}

const probeHelperEnv = "COLOD_TEST_PROBE"

// probeHelper is a colod that is killed while QEMU answers its questions.
func probeHelper(dir string) {
	path, err := lookBinary("")
	if err == nil {
		var q *bare
		if q, err = startBare(context.Background(), path, dir, "-machine", "none", "-S"); err == nil {
			fmt.Println(q.proc.pid)
			_ = unix.Kill(unix.Getpid(), unix.SIGKILL)
		}
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// TestRealProbeEndsWithUs: a QEMU that was only asked something does not stay when colod is killed
// meanwhile.
func TestRealProbeEndsWithUs(t *testing.T) {
	need.QEMU(t)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), probeHelperEnv+"="+t.TempDir())
	out, err := cmd.Output()
	pid, perr := strconv.Atoi(strings.TrimSpace(string(out)))
	if perr != nil {
		t.Fatalf("helper: %v: %q", err, out)
	}
	for end := time.Now().Add(20 * time.Second); unix.Kill(pid, 0) == nil; time.Sleep(10 * time.Millisecond) {
		if state, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); bytes.Contains(state, []byte(") Z ")) {
			return // nobody here collects orphans
		}
		if time.Now().After(end) {
			_ = unix.Kill(pid, unix.SIGKILL)
			t.Fatal("QEMU runs on")
		}
	}
}

func TestTypedError(t *testing.T) {
	v := scripted(t, `
		> query-machines
		! DeviceNotFound no such thing
	`)
	if _, err := v.mon.typed(testContext(t, 10*time.Second)).QueryMachines(); err == nil {
		t.Error("QEMU's error is lost")
	}
}
