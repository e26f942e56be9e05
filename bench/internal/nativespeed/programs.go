package nativespeed

import (
	"bytes"
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"colod/bench/rig"
	"colod/internal/lab/toolpath"
)

var (
	//go:embed programs/Garbage.java
	javaSource []byte
	//go:embed programs/templates.cc
	cxxSource []byte
)

// load is a program with endless work. name is that of its case.
type load struct {
	name, title string
	start       func(t *rig.TB, dir string) *group
	// isJudged says that its time paused is a wanted figure.
	isJudged bool
}

var loads = []load{
	{"java", "Java that makes garbage", startJava, true},
	{"xz", "xz -6", startXZ, true},
	{"compiler", "g++ -O2", startCompiler, false},
	{"redis-keys", "redis, 100,000 keys in random order", func(t *rig.TB, dir string) *group {
		g := startRedis(t, dir)
		t.Start(makeRedisClient(t, dir, "-l", "-t", "set", "-r", "100000", "-d", "100"))
		return g
	}, false},
	{"pgbench", "PostgreSQL under pgbench", func(t *rig.TB, dir string) *group {
		g := startPostgres(t, dir)
		t.Start(makePgbench(t, dir, "--time", "86400"))
		return g
	}, false},
}

// clients is how many a server has.
const clients = 8

// makeCommand finds a program by its name, or by a pattern of paths. It runs in dir.
func makeCommand(t *rig.TB, dir, name string, args ...string) *exec.Cmd {
	for _, root := range []string{"", toolpath.Unpacked + "/*"} {
		if paths, _ := filepath.Glob(root + name); filepath.IsAbs(name) && len(paths) > 0 {
			name = slices.Max(paths)
		}
	}
	cmd := exec.CommandContext(t.Context(), name, args...)
	if _, err := exec.LookPath(name); err != nil {
		t.Fatalf("%v (make setup-native installs it)", err)
	}
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + dir, "LC_ALL=C", "PGHOST=" + dir, "PGUSER=postgres"}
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
	return startGroup(t, "java", makeCommand(t, dir, "java", "-XX:+UseSerialGC", "-Xmn128m", "-Xmx512m", "-XX:-UsePerfData", "Garbage"), nil)
}

// startXZ compresses Go's source code, again and again.
func startXZ(t *rig.TB, dir string) *group {
	source := filepath.Join(runCommand(t, exec.CommandContext(t.Context(), "go", "env", "GOROOT")), "src")
	return startGroup(t, "xz", makeCommand(t, dir, "sh", "-c", `while tar -cf - -C "$0" .; do :; done | xz -6 -T1 >/dev/null`, source), nil)
}

func startCompiler(t *rig.TB, dir string) *group {
	t.Must(os.WriteFile(filepath.Join(dir, "templates.cc"), cxxSource, 0o644))
	return startGroup(t, "g++", makeCommand(t, dir, "sh", "-c", `while g++ -O2 -S -o /dev/null templates.cc; do :; done`), nil)
}

// startRedis needs only redis-tools, so no service is installed: the server is redis-check-rdb under another name.
func startRedis(t *rig.TB, dir string) *group {
	cmd := makeCommand(t, dir, "redis-check-rdb", "--port", "0", "--unixsocket", "redis.sock", "--save", "")
	cmd.Args[0] = "redis-server"
	g := startGroup(t, "redis", cmd, nil)
	g.awaitSuccess(func() *exec.Cmd { return makeCommand(t, dir, "redis-cli", "-s", "redis.sock", "ping") })
	return g
}

func makeRedisClient(t *rig.TB, dir string, args ...string) *exec.Cmd {
	return makeCommand(t, dir, "redis-benchmark", append([]string{"-s", "redis.sock", "-q", "-c", strconv.Itoa(clients)}, args...)...)
}

const postgresDir = "/usr/lib/postgresql/*/bin/"

// startPostgres has pgbench's tables at scale 4, as the benchmark services has: all writers share four rows.
func startPostgres(t *rig.TB, dir string) *group {
	nobody := &syscall.Credential{Uid: 65534, Gid: 65534} // PostgreSQL refuses root
	t.Must(os.Chown(dir, int(nobody.Uid), int(nobody.Gid)))
	initdb := makeCommand(t, dir, postgresDir+"initdb", "--no-sync", "--auth", "trust", "--username", "postgres", "data")
	initdb.SysProcAttr = &syscall.SysProcAttr{Credential: nobody}
	runCommand(t, initdb)
	// System V's shared memory ends with the namespace, and POSIX's would stay in /dev/shm.
	g := startGroup(t, "PostgreSQL", makeCommand(t, dir, postgresDir+"postgres", "-D", "data", "-k", dir,
		"-c", "listen_addresses=", "-c", "fsync=off", "-c", "dynamic_shared_memory_type=sysv"), nobody)
	g.awaitSuccess(func() *exec.Cmd { return makeCommand(t, dir, postgresDir+"pg_isready") })
	runCommand(t, makeCommand(t, dir, postgresDir+"pgbench", "--initialize", "--quiet", "--scale", "4"))
	return g
}

func makePgbench(t *rig.TB, dir string, args ...string) *exec.Cmd {
	return makeCommand(t, dir, postgresDir+"pgbench", append([]string{"--no-vacuum", "--client", strconv.Itoa(clients)}, args...)...)
}

// awaitSuccess repeats a client's command until the server answers.
func (g *group) awaitSuccess(client func() *exec.Cmd) {
	for began := time.Now(); client().Run() != nil; time.Sleep(50 * time.Millisecond) {
		if g.check(); time.Since(began) > stallLimit {
			g.t.Fatalf("%s does not answer", g.name)
		}
	}
}
