package nativespeed

import (
	"bytes"
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"colod/bench/rig"
)

// This file starts the real programs whose changes of memory the model of checkpoints watches
// (model.go). A group is a running program with all its processes (process.go).

//go:embed programs/Garbage.java
var javaSource []byte

// load is a program with endless work. name is that of its case.
type load struct {
	name, title string
	start       func(t *rig.TB, dir string) *group
}

var loads = []load{
	{"java", "Java that makes garbage", startJava},
	{"xz", "xz -6", startXZ},
}

// makeCommand finds a program by its name. It runs in dir.
func makeCommand(t *rig.TB, dir, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), name, args...)
	if _, err := exec.LookPath(name); err != nil {
		t.Fatalf("%v (make setup-native installs it)", err)
	}
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + dir, "LC_ALL=C"}
	return cmd
}

// runCommand returns what a program prints.
func runCommand(t *rig.TB, cmd *exec.Cmd) string {
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v: %.1000s", cmd, err, complaints.String())
	}
	return strings.TrimSpace(string(out))
}

func startJava(t *rig.TB, dir string) *group {
	t.Must(os.WriteFile(filepath.Join(dir, "Garbage.java"), javaSource, 0o644))
	runCommand(t, makeCommand(t, dir, "javac", "-J-XX:-UsePerfData", "Garbage.java"))
	// A JVM picks the serial collector on one processor. PerfData would leave a file in /tmp.
	return startGroup(t, "java", makeCommand(t, dir, "java", "-XX:+UseSerialGC", "-Xmn128m", "-Xmx512m", "-XX:-UsePerfData", "Garbage"))
}

// startXZ compresses Go's source code, again and again.
func startXZ(t *rig.TB, dir string) *group {
	source := filepath.Join(runCommand(t, exec.CommandContext(t.Context(), "go", "env", "GOROOT")), "src")
	return startGroup(t, "xz", makeCommand(t, dir, "sh", "-c", `while tar -cf - -C "$0" .; do :; done | xz -6 -T1 >/dev/null`, source))
}
