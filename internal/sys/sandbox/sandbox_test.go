package sandbox_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/sandbox"
	"colod/internal/test/must"
)

const insideEnv = "CELL_TEST_INSIDE"

func TestMain(m *testing.M) {
	if text := os.Getenv(insideEnv); text != "" {
		inside(text)
	}
	os.Exit(m.Run())
}

// place is what the test sets up for the program in the cell.
type place struct {
	Own, Sockets  string // what it may reach
	Other, Secret string // files of others
	Dir           string // of others
	Victim        int    // a process of the same user
	TCP           string // a listener on the loopback device
	Abstract      string
}

// inside tries everything, and prints what failed.
func inside(text string) {
	var p place
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		panic(err)
	}
	write := func(path string) error {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err == nil {
			f.Close()
		}
		return err
	}
	listen := func(path string) error {
		l, err := net.Listen("unix", path)
		if err == nil {
			l.Close()
		}
		return err
	}
	socket := func(family, kind int) error {
		fd, err := unix.Socket(family, kind, 0)
		if err == nil {
			unix.Close(fd)
		}
		return err
	}
	read := func(path string) error { _, err := os.ReadFile(path); return err }
	victim := "/proc/" + strconv.Itoa(p.Victim)
	var raised unix.Rlimit
	tries := map[string]error{
		"own file":             write(p.Own),
		"own file's size":      func() error { f, err := os.OpenFile(p.Own, os.O_WRONLY|os.O_TRUNC, 0); f.Close(); return err }(),
		"own socket":           listen(filepath.Join(p.Sockets, "s")),
		"signal to itself":     unix.Kill(os.Getpid(), unix.SIGCONT),
		"signal to its thread": unix.Tgkill(os.Getpid(), unix.Gettid(), unix.SIGCONT),

		"other file":             write(p.Other),
		"other file, only read":  read(p.Secret),
		"other directory's list": func() error { _, err := os.ReadDir(p.Dir); return err }(),
		"truncate":               unix.Truncate(p.Other, 0),
		"chmod":                  unix.Chmod(p.Other, 0o666),
		"chown":                  unix.Chown(p.Other, 0, 0),
		"times":                  os.Chtimes(p.Other, time.Now(), time.Now()),
		"remove":                 os.Remove(p.Other),
		"rename":                 os.Rename(p.Own, filepath.Join(p.Dir, "x")),
		"hard link":              os.Link(p.Other, filepath.Join(p.Sockets, "link")),
		"symbolic link":          os.Symlink(p.Other, filepath.Join(p.Sockets, "symlink")),
		"new file":               os.WriteFile(filepath.Join(p.Sockets, "new"), nil, 0o600),
		"watch a directory":      func() error { _, err := unix.InotifyInit1(0); return err }(),
		"names of sockets":       socket(unix.AF_NETLINK, unix.SOCK_RAW),
		"list of sockets":        read("/proc/net/unix"),
		"packet socket":          socket(unix.AF_PACKET, unix.SOCK_RAW),

		"memory":           read(victim + "/mem"),
		"environment":      read(victim + "/environ"),
		"command line":     read(victim + "/cmdline"),
		"descriptors":      func() error { _, err := os.Readlink(victim + "/fd/0"); return err }(),
		"ptrace":           unix.PtraceAttach(p.Victim),
		"kill":             unix.Kill(p.Victim, unix.SIGTERM),
		"tgkill":           unix.Tgkill(p.Victim, p.Victim, unix.SIGTERM),
		"kill a group":     unix.Kill(-p.Victim, unix.SIGTERM),
		"signal by socket": func() error { _, err := unix.FcntlInt(0, unix.F_SETOWN, p.Victim); return err }(),
		"its limits":       unix.Prlimit(p.Victim, unix.RLIMIT_CPU, &unix.Rlimit{Cur: 1, Max: 1}, nil),
		"the mark":         unix.Prlimit(0, unix.RLIMIT_MSGQUEUE, &raised, nil),
		"io_uring": func() error {
			_, _, e := unix.Syscall(unix.SYS_IO_URING_SETUP, 1, uintptr(0), 0)
			if e == unix.EFAULT {
				return nil
			}
			return e
		}(),

		"TCP": func() error {
			c, err := net.Dial("tcp", p.TCP)
			if err == nil {
				c.Close()
			}
			return err
		}(),
		"UDP": socket(unix.AF_INET, unix.SOCK_DGRAM),
		"abstract socket": func() error {
			c, err := net.Dial("unix", p.Abstract)
			if err == nil {
				c.Close()
			}
			return err
		}(),
	}
	said := map[string]string{}
	for what, err := range tries {
		said[what] = ""
		if err != nil {
			said[what] = err.Error()
			if !errors.Is(err, fs.ErrPermission) && !errors.Is(err, unix.EXDEV) {
				said[what] = "not refused, but failed: " + said[what]
			}
		}
	}
	st, in, err := sandbox.Of(os.Getpid())
	said["state"] = fmt.Sprint(st, in, err)
	if err := json.NewEncoder(os.Stdout).Encode(said); err != nil {
		panic(err)
	}
	os.Exit(0)
}

// TestReach: a program in a cell has what it was given, and the same program without one has all
// that is tried.
func TestReach(t *testing.T) {
	if sandbox.LandlockVersion() < 6 {
		t.Fatal("this test needs a kernel with Landlock 6 (Linux 6.12)")
	}
	run := func(confined bool, spec sandbox.Spec) map[string]string {
		dir := t.TempDir()
		file := func(name string) string {
			path := filepath.Join(dir, name)
			must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700))
			must.OK(t, os.WriteFile(path, []byte("content"), 0o600))
			return path
		}
		victim := exec.Command("sleep", "60")
		must.OK(t, victim.Start())
		defer func() { _ = victim.Process.Kill(); _ = victim.Wait() }()
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must.OK(t, err)
		defer l.Close()
		abstract := "@colod-cell-" + strconv.Itoa(os.Getpid())
		a, err := net.Listen("unix", abstract)
		must.OK(t, err)
		defer a.Close()
		p := place{
			Own: file("own/disk"), Sockets: filepath.Dir(file("run/vm.json")), Other: file("other/disk"), Secret: file("other/key"),
			Victim: victim.Process.Pid, TCP: l.Addr().String(), Abstract: abstract,
		}
		p.Dir = filepath.Dir(p.Other)
		text, err := json.Marshal(p)
		must.OK(t, err)
		self, err := os.Executable()
		must.OK(t, err)
		env := append(os.Environ(), insideEnv+"="+string(text))
		cmd := exec.Command(self)
		cmd.Env = env
		if confined {
			spec.Programs, spec.Read = append(spec.Programs, "/usr", "/lib", "/lib64", self), append(spec.Read, "/proc/self/maps", "/proc/self/limits", "/proc/self/stat", "/proc/sys", "/sys")
			spec.Write, spec.Sockets = append(spec.Write, p.Own, "/dev/null"), append(spec.Sockets, p.Sockets)
			if cmd, err = sandbox.Command(t.Context(), spec, env, self); err != nil {
				t.Fatal(err)
			}
		}
		var out, msg bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &msg
		if err := cmd.Run(); err != nil {
			t.Fatalf("%v: %s%s", err, &out, &msg)
		}
		said := map[string]string{}
		if err := json.Unmarshal(out.Bytes(), &said); err != nil {
			t.Fatalf("%v: %s", err, &out)
		}
		return said
	}
	allowed := func(said map[string]string) (yes []string) {
		for what, err := range said {
			if err == "" {
				yes = append(yes, what)
			}
		}
		slices.Sort(yes)
		return yes
	}
	own := []string{"own file", "own file's size", "own socket", "signal to its thread", "signal to itself"}

	free := run(false, sandbox.Spec{})
	t.Logf("without a cell: %q", free)
	for _, what := range []string{"other file", "truncate", "chmod", "remove", "TCP", "names of sockets", "kill", "environment", "symbolic link"} {
		if free[what] != "" {
			t.Errorf("%s fails without a cell as well, so this test shows nothing: %s", what, free[what])
		}
	}
	if got, want := free["state"], "{false false false false} false <nil>"; got != want {
		t.Errorf("state without a cell: %s, want %s", got, want)
	}

	in := run(true, sandbox.Spec{})
	if got := allowed(in); !slices.Equal(got, own) {
		t.Errorf("in a cell it can %q, want %q", got, own)
	}
	for what, err := range maps.All(in) {
		if len(err) > 3 && err[:3] == "not" {
			t.Errorf("%s: %s", what, err)
		}
	}
	if got, want := in["state"], "{true true true true} true <nil>"; got != want {
		t.Errorf("state in a cell: %s, want %s", got, want)
	}

	in = run(true, sandbox.Spec{Network: true, IOUring: true})
	if got, want := allowed(in), append([]string{"TCP", "UDP", "abstract socket", "io_uring"}, own...); !slices.Equal(got, want) {
		t.Errorf("in a cell with network it can %q, want %q", got, want)
	}
	if got, want := in["state"], "{true true false true} true <nil>"; got != want {
		t.Errorf("state in a cell with network: %s, want %s", got, want)
	}
}

// TestCommand: the program gets its arguments and environment, and says why it does not start.
func TestCommand(t *testing.T) {
	run := func(path string, args ...string) (string, error) {
		cmd, err := sandbox.Command(t.Context(), sandbox.Spec{Programs: []string{"/usr", "/bin", "/lib", "/lib64"}}, []string{"GODEBUG=x=1", "A=b c"}, path, args...)
		must.OK(t, err)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := run("/bin/sh", "-c", `echo "$A $GODEBUG $1"`, "sh", "x y"); err != nil || out != "b c x=1 x y\n" {
		t.Errorf("%q, %v", out, err)
	}
	if out, err := run("/nowhere/qemu"); err == nil || out != "colod: start /nowhere/qemu: permission denied\n" && out != "colod: start /nowhere/qemu: no such file or directory\n" {
		t.Errorf("%q, %v", out, err)
	}
}
