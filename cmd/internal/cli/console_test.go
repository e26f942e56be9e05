package cli

import (
	"bytes"
	"context"
	"io"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"colod/coordinator"
	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/internal/test/must"
)

// consoleSite is two hosts with a protected VM, whose primary is on a.
type consoleSite struct {
	*platformtest.Site
	t      *testing.T
	socket map[string]string
	stop   map[string]func()

	program string // with which the daemons run commands for each other; "" for none
}

func newConsoleSite(t *testing.T) *consoleSite { return startSite(t, platformtest.NewSite(t)) }

// newScreenSite is the same with a VM that has a screen.
func newScreenSite(t *testing.T) *consoleSite {
	site := platformtest.NewSite(t)
	site.VMYAML = ", screen: true"
	return startSite(t, site)
}

func startSite(t *testing.T, site *platformtest.Site) *consoleSite {
	t.Helper()
	s := &consoleSite{Site: site, t: t, socket: map[string]string{}, stop: map[string]func(){}}
	s.start("a")
	s.start("b")
	s.await("a", func(p api.PairStatus) bool { return p.State == "protected" && p.Role == "speaker" })
	return s
}

func (s *consoleSite) start(name string) {
	cfg := s.Config(name)
	n, err := coordinator.NewDaemon(coordinator.Options{Config: cfg, Version: "test", Program: s.program, Platform: platformtest.NewPlatform(cfg, s.Hosts), Log: zerolog.Nop()})
	must.OK(s.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	s.socket[name], s.stop[name] = cfg.API.Socket, sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			s.t.Errorf("node %s: %v", name, err)
		}
	})
	s.t.Cleanup(s.stop[name])
}

func (s *consoleSite) await(host string, cond func(api.PairStatus) bool) {
	s.t.Helper()
	var st *api.NodeStatus
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		var err error
		if st, err = api.NewClient(s.socket[host]).Status(context.Background()); err == nil && len(st.Pairs) == 1 && cond(st.Pairs[0]) {
			return
		}
	}
	s.t.Fatalf("node %s does not come there: %+v", host, st)
}

func (s *consoleSite) print(host, text string) {
	s.t.Helper()
	must.OK(s.t, s.QEMU(host).Print(text))
}

func terminalMode(t *testing.T, o *onTerminal) unix.Termios {
	t.Helper()
	mode, err := unix.IoctlGetTermios(int(o.master.Fd()), unix.TCGETS)
	must.OK(t, err)
	return *mode
}

// TestConsoleOnATerminal: it begins with the last lines, carries every key but Ctrl-], goes on
// after a takeover, and gives the terminal back in each way of ending.
func TestConsoleOnATerminal(t *testing.T) {
	s := newConsoleSite(t)
	s.print("a", "\x1b[6nlogin: ")
	primary, other := "a", "b"
	for name, end := range map[string]func(*onTerminal){
		"key":     func(o *onTerminal) { o.write("\x1d") },
		"SIGTERM": func(o *onTerminal) { _ = o.cmd.Process.Signal(syscall.SIGTERM) },
		"SIGHUP":  func(o *onTerminal) { _ = o.cmd.Process.Signal(syscall.SIGHUP) },
	} {
		t.Run(name, func(t *testing.T) {
			o := startOnTerminal(t, 80, 24, nil, "console", "--socket", s.socket["b"])
			before := o.first
			o.await("press Ctrl-] to leave")
			o.await("login: ")
			if strings.Contains(o.text(), "\x1b[6n") {
				t.Error("an old question for the cursor's place is repeated: the terminal would type the answer")
			}
			o.write("\x03root\r")
			o.await("\x03root\r")
			s.print(primary, "\x1b[?1049heditor, "+name) // the last lines have those of the other ways of ending
			o.await("editor, " + name)
			s.QEMU(primary).Die("power lost")
			o.await("continues on host " + other)
			primary, other = other, primary
			o.write("again, " + name)
			o.await("again, " + name)
			end(o)
			o.end()
			if !strings.Contains(o.text(), "\x1b[?1049l") {
				t.Errorf("the usual screen does not come back: %q", tail(o.text()))
			}
			if after := terminalMode(t, o); !cmp.Equal(before, after) {
				t.Errorf("the terminal is not given back: %s", cmp.Diff(before, after))
			}
			s.print(primary, "\nlogin: ")
			s.await(primary, func(p api.PairStatus) bool { return p.State == "protected" && p.Role == "speaker" })
		})
	}
	o := startOnTerminal(t, 80, 24, nil, "console", "g", "--socket", s.socket[primary])
	o.await("press Ctrl-] to leave")
	s.QEMU(primary).PowerOff()
	o.await("VM g is shut down")
	o.end()
	o = startOnTerminal(t, 80, 24, nil, "console", "--log", "--socket", s.socket[primary])
	o.end()
	if text := o.text(); !strings.Contains(text, "login: ") || strings.Contains(text, "\x1b") {
		t.Errorf("log: %q", text)
	}
}

// TestConsoleInAScript: what comes in is typed, what the VM prints then comes out, and nothing
// else.
func TestConsoleInAScript(t *testing.T) {
	s := newConsoleSite(t)
	s.print("a", "printed before\n")
	run := func(in string, args ...string) (string, string) {
		t.Helper()
		cmd := exec.Command("colod", append([]string{"console", "--socket", s.socket["b"]}, args...)...)
		var out, errOut bytes.Buffer
		cmd.Stdin, cmd.Stdout, cmd.Stderr = io.Reader(strings.NewReader(in)), &out, &errOut
		if err := cmd.Run(); err != nil {
			t.Fatalf("%v: %s", err, errOut.String())
		}
		return out.String(), errOut.String()
	}
	long := strings.Repeat("a line of many\n", 20_000)
	if out, errOut := run(long); out != long || errOut != "" {
		t.Errorf("%d bytes came out of %d, and %q", len(out), len(long), errOut)
	}
	if out, errOut := run("", "--log"); out != "printed before\n"+long || errOut != "" {
		t.Errorf("log: %d bytes, and %q", len(out), errOut)
	}
}

func TestConsoleErrors(t *testing.T) {
	s := newConsoleSite(t)
	for args, want := range map[string]string{
		"console nosuch": `has no VM "nosuch"`,
		"console --json": "a console is text",
	} {
		var out bytes.Buffer
		if code := execute(t.Context(), "", append(strings.Fields(args), "--socket", s.socket["a"]), &out, &out); code == exitOK || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d, %s", args, code, out.String())
		}
	}
}
