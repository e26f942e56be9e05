package qmp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/procstat"
	"colod/internal/test/must"
	"colod/qmp/qmptest"
)

func TestRealLaunch(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	cfg := testConfig(t, "guest1")
	v := launch(t, cfg, false)
	if s, err := v.QueryStatus(ctx); err != nil || !s.Running {
		t.Fatalf("%+v, %v", s, err)
	}
	// It is in a session of its own and has our name.
	if sid, err := unix.Getsid(v.PID()); err != nil || sid != v.PID() {
		t.Errorf("session %d, %v", sid, err)
	}
	if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", v.PID())); err != nil || strings.TrimSpace(string(b)) != "colod-guest1" {
		t.Errorf("process name %q, %v", b, err)
	}
	// Its directory is taken.
	if _, err := Launch(ctx, cfg, false); !errors.Is(err, ErrQEMURunning) {
		t.Errorf("second launch: %v", err)
	}
	if err := v.Remove(); !errors.Is(err, ErrQEMURunning) {
		t.Errorf("Remove of a live VM: %v", err)
	}
	must.OK(t, v.Stop(ctx))
	if s, err := v.QueryStatus(ctx); err != nil || s.Status != "paused" {
		t.Errorf("%+v, %v", s, err)
	}
	must.OK(t, v.Cont(ctx))
	// A planned end says so.
	ev := v.Subscribe(0)
	if err := v.Quit(ctx); err != nil && !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	planned := false
	for e := range ev.C {
		planned = planned || e.PlannedEnd()
	}
	if !planned {
		t.Error("no SHUTDOWN event of a planned end")
	}
	<-v.Exited()
	if s := v.DeathReport(); !strings.Contains(s, "exit status 0") {
		t.Errorf("death report %q", s)
	}
	must.OK(t, v.Remove())
	left, err := os.ReadDir(cfg.RunDir)
	must.OK(t, err)
	for _, e := range left {
		if e.Name() != FileLog && e.Name() != FileConsole {
			t.Errorf("left behind: %s", e.Name())
		}
	}
}

func TestRealDeathIsSeenAtOnce(t *testing.T) {
	var worst time.Duration
	for range 5 {
		v := launch(t, testConfig(t, "guest1"), false)
		start := time.Now()
		must.OK(t, v.proc.kill())
		<-v.Died()
		worst = max(worst, time.Since(start))
		<-v.Exited()
		if s := v.DeathReport(); !strings.Contains(s, "signal: killed") {
			t.Errorf("death report %q", s)
		}
		if err := v.Kill(testContext(t, time.Second)); err != nil {
			t.Errorf("Kill of a dead VM: %v", err)
		}
	}
	t.Logf("kill to Died: %v at worst", worst)
}

func TestRealLaunchErrors(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	for _, c := range []struct {
		name   string
		change func(*QEMUConfig)
		want   []string
	}{
		{"no binary", func(c *QEMUConfig) { c.Binary = "qemu-that-is-not-there" }, []string{"find QEMU", "apt install --no-remove qemu-system-x86"}},
		{"not QEMU", func(c *QEMUConfig) { c.Binary = "/bin/false" }, []string{"QEMU ended", "exit status 1"}},
		{"wrong option", func(c *QEMUConfig) { c.Args = []string{"-no-such-option"} }, []string{"exit status 1", "QEMU reported", "-no-such-option"}},
		{"no accelerator", func(c *QEMUConfig) { c.Accel = 0 }, []string{"want KVM or TCG"}},
		{"no memory", func(c *QEMUConfig) { c.Memory = 1000 }, []string{"memory 1000 bytes"}},
		{"bad name", func(c *QEMUConfig) { c.Name = "a,b" }, []string{`name "a,b"`}},
		{"long path", func(c *QEMUConfig) { c.RunDir += strings.Repeat("x", 100) }, []string{"run directory", "at most 90 bytes"}},
		{"no kernel", func(c *QEMUConfig) { c.Kernel = "/nowhere/vmlinuz" }, []string{"boot file", "/nowhere/vmlinuz"}},
		{"bad MAC", func(c *QEMUConfig) { c.Tap, c.MAC = "tap9", "zz" }, []string{`MAC address "zz"`}},
		{"no tap", func(c *QEMUConfig) {
			c.Tap, c.MAC = "colod/none", "52:54:00:12:34:56"
		}, []string{"tap name"}},
		{"bad env", func(c *QEMUConfig) { c.Env = []string{"X"} }, []string{`environment "X"`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := testConfig(t, "guest1")
			c.change(&cfg)
			v, err := Launch(ctx, cfg, false)
			if err == nil {
				v.Kill(ctx)
				v.Close()
				t.Fatal("launched")
			}
			for _, w := range c.want {
				if !strings.Contains(err.Error(), w) {
					t.Errorf("error %q does not say %q", err, w)
				}
			}
			for _, f := range []string{FileRegistry, FileQMP} {
				if _, err := os.Stat(filepath.Join(cfg.RunDir, f)); err == nil {
					t.Errorf("%s left behind", f)
				}
			}
		})
	}
}

func TestRealAdopt(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	cfg := testConfig(t, "guest1")
	if _, err := Adopt(ctx, cfg.RunDir); !errors.Is(err, ErrNoQEMU) {
		t.Errorf("before launch: %v", err)
	}
	first := launch(t, cfg, false)
	first.Close()
	select {
	case <-first.Died():
		t.Fatal("Close looks like a death")
	case <-time.After(20 * time.Millisecond):
	}
	v, err := Adopt(ctx, cfg.RunDir)
	must.OK(t, err)
	if v.PID() != first.PID() || v.Name() != "guest1" || v.RunDir() != cfg.RunDir {
		t.Errorf("adopted %d %s %s", v.PID(), v.Name(), v.RunDir())
	}
	if err := v.Yank(ctx); err != nil {
		t.Errorf("emergency monitor: %v", err)
	}
	v.Close()

	// By the socket alone, as for a QEMU that we did not start.
	socket := Socket(cfg.RunDir, FileQMP)
	v, err = Adopt(ctx, socket)
	must.OK(t, err)
	if v.PID() != first.PID() {
		t.Errorf("adopted %d, want %d", v.PID(), first.PID())
	}
	if err := v.Yank(ctx); err != nil {
		t.Errorf("yank over the main monitor: %v", err)
	}
	start := time.Now()
	must.OK(t, v.Kill(ctx))
	<-v.Died()
	t.Logf("death of an adopted VM seen after %v", time.Since(start))
	v.Close()

	// The dead one's directory is stale, and cleaned.
	if _, err := Adopt(ctx, cfg.RunDir); !errors.Is(err, ErrNoQEMU) {
		t.Errorf("dead VM: %v", err)
	}
	if _, err := os.Stat(socket); err == nil {
		t.Error("stale socket not removed")
	}
}

// A number in a file is never trusted: another process that got it is neither adopted nor killed.
func TestRecycledPIDIsLeftAlone(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	other := exec.Command("sleep", "1000")
	must.OK(t, other.Start())
	defer other.Wait()
	defer other.Process.Kill()
	start, err := startTime(other.Process.Pid)
	must.OK(t, err)
	boot, err := procstat.Boot()
	must.OK(t, err)
	dir := t.TempDir()
	for _, r := range []registry{
		{PID: other.Process.Pid, Start: start - 1, Boot: boot}, // another time, same number
		{PID: other.Process.Pid, Start: start, Boot: "another boot"},
		{Boot: boot, Args: []string{"sleep"}}, // a part of its command line
	} {
		r.Format, r.Name, r.QMP, r.OOB = 1, "guest1", filepath.Join(dir, FileQMP), filepath.Join(dir, FileOOB)
		must.OK(t, r.write(dir))
		if _, err := Adopt(ctx, dir); !errors.Is(err, ErrNoQEMU) {
			t.Errorf("%+v: %v", r, err)
		}
		must.OK(t, r.write(dir))
		if err := EndStale(ctx, dir); err != nil {
			t.Errorf("%+v: %v", r, err)
		}
	}
	// A monitor that belongs to another process than the registered one.
	path := qmptest.Serve(t, qmptest.Greeting, func(c *qmptest.Conn, cmd qmptest.Command) { _ = c.Return(cmd, "[]") })
	r := registry{Format: 1, Name: "guest1", PID: other.Process.Pid, Start: start, Boot: boot, QMP: path}
	must.OK(t, r.write(dir))
	if _, err := Adopt(ctx, dir); !errors.Is(err, ErrNoQEMU) || !strings.Contains(err.Error(), "the monitor belongs to process") {
		t.Errorf("foreign monitor: %v", err)
	}
	if err := unix.Kill(other.Process.Pid, 0); err != nil {
		t.Errorf("the other process was ended: %v", err)
	}
}

func TestRegistryErrors(t *testing.T) {
	ctx := testContext(t, 10*time.Second)
	for text, want := range map[string]string{"{": "read VM registry", `{"format": 7}`: "format 7, this colod knows 1"} {
		dir := t.TempDir()
		must.OK(t, os.WriteFile(filepath.Join(dir, FileRegistry), []byte(text), 0o600))
		if _, err := Adopt(ctx, dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestRealHungQEMU(t *testing.T) {
	cfg := testConfig(t, "guest1")
	v := launch(t, cfg, false)
	v.Close()
	freeze(t, handleOf(t, v.PID()))
	if _, err := Adopt(testContext(t, 100*time.Millisecond), cfg.RunDir); !errors.Is(err, ErrNoReply) {
		t.Errorf("adopt a VM that hangs: %v, want ErrNoReply", err)
	}
	if _, err := os.Stat(filepath.Join(cfg.RunDir, FileRegistry)); err != nil {
		t.Errorf("its registry is gone: %v", err)
	}
	must.OK(t, EndStale(testContext(t, 20*time.Second), cfg.RunDir))
	if _, err := Adopt(testContext(t, time.Second), cfg.RunDir); !errors.Is(err, ErrNoQEMU) {
		t.Errorf("after EndStale: %v", err)
	}
}

// handleOf is a handle of a process for tests.
func handleOf(t *testing.T, pid int) *QEMU {
	t.Helper()
	p, err := openProcess(pid, nil)
	must.OK(t, err)
	t.Cleanup(p.release)
	return &QEMU{proc: p}
}

const launchHelperEnv = "COLOD_TEST_LAUNCH"

// launchHelper is a colod that launches a QEMU and dies at once.
func launchHelper(config string) {
	var cfg QEMUConfig
	err := json.Unmarshal([]byte(config), &cfg)
	if err == nil {
		_, err = Launch(context.Background(), cfg, false)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	_ = unix.Kill(unix.Getpid(), unix.SIGKILL)
}

func TestRealQEMUOutlivesItsLauncher(t *testing.T) {
	cfg := testConfig(t, "guest1")
	b, err := json.Marshal(cfg)
	must.OK(t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), launchHelperEnv+"="+string(b))
	out, err := cmd.CombinedOutput()
	if ws, ok := cmd.ProcessState.Sys().(interface{ Signaled() bool }); !ok || !ws.Signaled() {
		t.Fatalf("helper: %v: %s", err, out)
	}
	v, err := Adopt(testContext(t, 20*time.Second), cfg.RunDir)
	must.OK(t, err)
	endAtCleanup(t, v)
	if s, err := v.QueryStatus(testContext(t, 10*time.Second)); err != nil || !s.Running {
		t.Errorf("%+v, %v", s, err)
	}
}

// A colod that died before its QEMU had opened the monitor: whoever comes next waits for it,
// instead of finding no QEMU here and then one that is in the way.
func TestRealAdoptWhileItStarts(t *testing.T) {
	cfg := testConfig(t, "guest1")
	reg, proc, err := start(&cfg, false)
	must.OK(t, err)
	defer func() { _ = proc.kill(); <-proc.exited; proc.release() }()
	v, err := Adopt(testContext(t, 30*time.Second), cfg.RunDir)
	must.OK(t, err)
	endAtCleanup(t, v)
	if v.PID() != reg.PID {
		t.Errorf("process %d was adopted, %d was started", v.PID(), reg.PID)
	}
}

// A QEMU that takes long to open its monitor, and was launched by a colod that died before it had
// noted the process. It is found, as long as it lives, and nobody launches another one in its
// place.
func TestRealAdoptSlowStart(t *testing.T) {
	cfg := testConfig(t, "guest1")
	reg, proc, err := start(&cfg, false)
	must.OK(t, err)
	defer func() { _ = proc.kill(); <-proc.exited; proc.release() }()
	pid := reg.PID
	// A process stops only after an exec that is under way. During the exec it has no command line
	// to be found by.
	must.OK(t, procstat.Freeze(pid))
	reg.PID, reg.Start, reg.Launched = 0, 0, time.Now().Add(-time.Hour)
	if err := errors.Join(reg.write(cfg.RunDir), os.Remove(reg.QMP)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	if _, err := Adopt(testContext(t, 100*time.Millisecond), cfg.RunDir); !errors.Is(err, ErrNoReply) {
		t.Errorf("before it has a monitor: %v, want ErrNoReply", err)
	}
	if _, err := Identity(cfg.RunDir); err != nil {
		t.Errorf("it is not known to run: %v", err)
	}
	if _, err := Launch(testContext(t, 10*time.Second), cfg, false); !errors.Is(err, ErrQEMURunning) {
		t.Errorf("another one is launched: %v", err)
	}
	must.OK(t, EndStale(testContext(t, 20*time.Second), cfg.RunDir))
	select {
	case <-proc.exited: // another goroutine than that of EndStale notices it
	case <-time.After(20 * time.Second):
		t.Errorf("process %d was not ended by who wanted that", pid)
	}
}

// A colod that died between the fork and the registry's second write: the socket tells.
func TestRealAdoptUnfinishedLaunch(t *testing.T) {
	ctx := testContext(t, 30*time.Second)
	cfg := testConfig(t, "guest1")
	first := launch(t, cfg, false)
	first.Close()
	reg := first.reg
	reg.PID, reg.Start, reg.Launched = 0, 0, time.Now().Add(-time.Hour)
	must.OK(t, reg.write(cfg.RunDir))
	v, err := Adopt(ctx, cfg.RunDir)
	must.OK(t, err)
	endAtCleanup(t, v)
	if got, err := readRegistry(cfg.RunDir); err != nil || got.PID != first.PID() || !got.alive() {
		t.Errorf("registry not completed: %+v, %v", got, err)
	}
	if v.PID() != first.PID() {
		t.Errorf("adopted %d, want %d", v.PID(), first.PID())
	}
}

// A colod that died before it connected: QEMU waits for its first client, and the VM with it.
func TestRealAdoptOfAQEMUNobodyEverSpokeTo(t *testing.T) {
	ctx := testContext(t, 30*time.Second)
	cfg := testConfig(t, "guest1")
	reg, proc, err := start(&cfg, false)
	must.OK(t, err)
	defer proc.release()
	reg.PID, reg.Start = 0, 0 // its second write never came
	must.OK(t, reg.write(cfg.RunDir))
	v, err := Adopt(ctx, cfg.RunDir)
	must.OK(t, err)
	endAtCleanup(t, v)
	if s, err := v.QueryStatus(ctx); err != nil || !s.Running || v.PID() != proc.pid {
		t.Errorf("pid %d, want %d: %+v, %v", v.PID(), proc.pid, s, err)
	}
}

// TestForeignLog: colod shortens no log of a QEMU that another program has started.
func TestForeignLog(t *testing.T) {
	v := &QEMU{cfg: QEMUConfig{RunDir: "/run/g"}, reg: registry{Log: "/var/log/libvirt/qemu/g.log"}}
	if files := v.logFiles(); len(files) > 0 {
		t.Errorf("it shortens %q", files)
	}
	if v.reg.Accel = "kvm"; len(v.logFiles()) != 2 {
		t.Errorf("of an own VM it shortens %q", v.logFiles())
	}
}

func TestArgsAreTheSameOnBothSides(t *testing.T) {
	cfg := QEMUConfig{Name: "g", Accel: TCG, Memory: 256 << 20, RunDir: "/run/g", Tap: "vm0", MAC: "52:54:00:12:34:56"}
	must.OK(t, cfg.complete())
	p, s := cfg.args(false), cfg.args(true)
	if !slices.Equal(append(p, "-incoming", "defer"), s) {
		t.Errorf("primary %q\nsecondary %q", p, s)
	}
}

func TestEnvironKeepsServiceManagerOut(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "/run/systemd/notify")
	t.Setenv("LISTEN_FDS", "1")
	cfg := QEMUConfig{Env: []string{"A=b"}}
	env := cfg.environ()
	for _, e := range env {
		if strings.HasPrefix(e, "NOTIFY_SOCKET=") || strings.HasPrefix(e, "LISTEN_FDS=") {
			t.Errorf("passed on: %s", e)
		}
	}
	if !slices.Contains(env, "A=b") {
		t.Error("own variable missing")
	}
}

func TestLogsAreBounded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must.OK(t, err)
	defer f.Close()
	long := strings.Repeat("x", 1001)
	if _, err := f.WriteString(long); err != nil {
		t.Fatal(err)
	}
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		boundLogs(stop, time.Millisecond, 1000, path, path+".none")
	}()
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		if st, err := os.Stat(path); err == nil && st.Size() == 0 {
			break
		}
		if time.Now().After(end) {
			t.Fatal("not emptied")
		}
	}
	if _, err := f.WriteString("more"); err != nil {
		t.Fatal(err)
	}
	close(stop)
	<-done
	if b, err := os.ReadFile(path); err != nil || string(b) != "more" {
		t.Errorf("%q, %v", b, err)
	}
	if b, err := os.ReadFile(LogBefore(path)); err != nil || string(b) != long {
		t.Errorf("kept: %d bytes, %v", len(b), err)
	}
}

func TestLogTail(t *testing.T) {
	path := filepath.Join(t.TempDir(), FileLog)
	for text, want := range map[string]string{
		"":            "",
		"+ qemu -x\n": "",
		"+ qemu " + strings.Repeat("x", 1500) + " -append secret\n": "",
		"+ qemu -x\none\ntwo\n": "one; two",
		"+ qemu -x\nwarning: The target block device doesn't provide information about the block size ...\n": "",
		"+ qemu\nqemu: -object secret,id=s,data=hunter2,format=x: Invalid parameter 'x'\n":                   "qemu: -object secret,id=s,data=***,format=x: Invalid parameter 'x'",
		strings.Repeat("x", 1500) + "\nlast\n":                                                               "last",
	} {
		must.OK(t, os.WriteFile(path, []byte(text), 0o600))
		if got := logTail(path); got != want {
			t.Errorf("%.20q: got %q, want %q", text, got, want)
		}
	}
	if got := logTail(path + ".none"); got != "" {
		t.Errorf("no file: %q", got)
	}
}
