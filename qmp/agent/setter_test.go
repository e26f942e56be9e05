package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"colod/internal/sys/procstat"
	"colod/internal/test/must"
	"colod/qmp/agent/agenttest"
)

// note replaces the part of the setter that sets the clock: it writes corrections to a file.
const note = `sub ahead{open(N,">>","%s");syswrite(N,"@_\n");close N}`

// perlGuest is an agent that runs the setter here, without its effect on the clock.
type perlGuest struct {
	notes string
	alarm string // when perl ends if it is told nothing

	mu    sync.Mutex
	perl  *exec.Cmd
	files map[int64]*agentFile
	next  int64

	failedReads int // the agent logs each failed read in the VM's journal
}

// agentFile is a file as the agent has it open, with the buffers of stdio.
type agentFile struct {
	fd      int
	in, out []byte
}

func newPerlGuest(t *testing.T) (*perlGuest, *Client) {
	t.Helper()
	if _, err := os.Stat("/usr/bin/perl"); err != nil {
		t.Fatal(err)
	}
	g := &perlGuest{notes: filepath.Join(t.TempDir(), "notes"), alarm: "alarm(60)", files: map[int64]*agentFile{}, next: 1000}
	c := New(agenttest.Serve(t, g.answer))
	t.Cleanup(func() {
		c.Close()
		g.restart()
	})
	return g, c
}

// restart ends the agent's programs and forgets its files.
func (g *perlGuest) restart() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.perl != nil {
		_ = g.perl.Process.Kill()
		_ = g.perl.Wait()
	}
	for _, f := range g.files {
		unix.Close(f.fd)
	}
	g.perl = nil
	clear(g.files)
}

func (g *perlGuest) answer(name string, args json.RawMessage) (any, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var a struct {
		Path, Mode    string
		Arg           []string
		Handle, Count int64
		Buf           []byte `json:"buf-b64"`
	}
	if err := json.Unmarshal(args, &a); err != nil {
		return nil, err
	}
	switch name {
	case "guest-exec":
		if len(a.Arg) != 4 || a.Arg[1] != ahead {
			return nil, fmt.Errorf("unexpected program %s %q", a.Path, a.Arg)
		}
		g.perl = exec.Command(a.Path, "-e", fmt.Sprintf(note, g.notes), "-e", strings.ReplaceAll(a.Arg[3], "alarm(60)", g.alarm))
		if err := g.perl.Start(); err != nil {
			return nil, err
		}
		return map[string]int{"pid": g.perl.Process.Pid}, nil
	case "guest-exec-status":
		stat, err := procstat.Process(g.perl.Process.Pid)
		return map[string]bool{"exited": err != nil || stat.Ended()}, nil
	case "guest-file-open":
		fd, err := unix.Open(a.Path, map[string]int{"r": unix.O_RDONLY, "r+": unix.O_RDWR}[a.Mode]|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		g.next++
		g.files[g.next] = &agentFile{fd: fd}
		return g.next, nil
	}
	f := g.files[a.Handle]
	if f == nil {
		return nil, fmt.Errorf("handle '%d' has not been found", a.Handle)
	}
	switch name {
	case "guest-file-close":
		delete(g.files, a.Handle)
		return nil, unix.Close(f.fd)
	case "guest-file-write":
		f.out = append(f.out, a.Buf...)
		return map[string]int{"count": len(a.Buf)}, nil
	case "guest-file-flush":
		_, err := unix.Write(f.fd, f.out)
		f.out = nil
		return nil, err
	case "guest-file-read":
		got, err := f.read(int(a.Count))
		if err != nil {
			g.failedReads++
		}
		return got, err
	}
	return nil, errors.New(name)
}

// read is fread(3) of a file that does not block: what came before an error is lost.
func (f *agentFile) read(count int) (any, error) {
	buf := make([]byte, 4096)
	for len(f.in) < count {
		n, err := unix.Read(f.fd, buf)
		if err != nil {
			f.in = nil
			return nil, fmt.Errorf("failed to read file: %w", err)
		}
		if n == 0 {
			got := f.in
			f.in = nil
			return map[string]any{"count": len(got), "buf-b64": got, "eof": true}, nil
		}
		f.in = append(f.in, buf[:n]...)
	}
	got := f.in[:count]
	f.in = f.in[count:]
	return map[string]any{"count": count, "buf-b64": got, "eof": false}, nil
}

// attended waits until the VM has a setter.
func attended(t *testing.T, c *Client) {
	t.Helper()
	for !c.setter.attends() {
		if !c.Attend(t.Context()) {
			t.Fatal("the guest has no setter")
		}
	}
}

// steps are the corrections that the setter would have made.
func (g *perlGuest) steps(t *testing.T) (steps []time.Duration) {
	t.Helper()
	text, err := os.ReadFile(g.notes)
	must.OK(t, err)
	for line := range strings.Lines(string(text)) {
		var s, us int64
		if _, err := fmt.Sscan(line, &s, &us); err != nil || s < 0 || us < 0 || us >= 1e6 {
			t.Errorf("a correction by %q: %v", line, err)
		}
		steps = append(steps, time.Duration(s*1e6+us)*time.Microsecond)
	}
	return steps
}

// TestTimex: perl's record is what the kernel takes for one that advances the clock.
func TestTimex(t *testing.T) {
	out, err := exec.Command("/usr/bin/perl", "-e", "sub record{"+timex+"}print record(3,250000)").Output()
	want := unix.Timex{Modes: unix.ADJ_SETOFFSET, Time: unix.Timeval{Sec: 3, Usec: 250000}}
	if text := unsafe.Slice((*byte)(unsafe.Pointer(&want)), unsafe.Sizeof(want)); err != nil || string(out) != string(text) {
		t.Errorf("%v\n%x, want\n%x", err, out, text)
	}
}

// TestFollow: a program in the VM sets the clock to what it is told, and not if it is told too
// late.
func TestFollow(t *testing.T) {
	g, c := newPerlGuest(t)
	if _, _, _, err := c.Follow(t.Context(), 0); !errors.Is(err, ErrUnattended) {
		t.Errorf("before its start: %v", err)
	}
	attended(t, c)
	follow := func(ahead time.Duration) {
		t.Helper()
		lag, within, step, err := c.Follow(t.Context(), ahead)
		must.OK(t, err)
		if lag.Abs() > within+time.Microsecond || step > max(ahead, 0) || step < ahead-2*within-time.Microsecond {
			t.Errorf("the same clock is %v behind within %v, and is set %v forward to be %v ahead", lag, within, step, ahead)
		}
		if made := g.steps(t); step > 0 && (made[len(made)-1]-step).Abs() > time.Microsecond {
			t.Errorf("corrections %v, the last one told is %v", made, step)
		}
	}
	follow(2500 * time.Millisecond)
	follow(time.Minute)
	follow(-time.Minute)
	if made := g.steps(t); len(made) != 3 || made[0] != 0 {
		t.Errorf("corrections %v, want one by 0 and two", made)
	}

	// It comes to its turn too late.
	pid := g.perl.Process.Pid
	must.OK(t, unix.Kill(pid, unix.SIGSTOP))
	ctx, cancel := context.WithTimeout(t.Context(), 150*time.Millisecond)
	defer cancel()
	if _, _, _, err := c.Follow(ctx, 100*time.Millisecond); !errors.Is(err, ErrSilent) {
		t.Errorf("a program that stands still: %v", err)
	}
	must.OK(t, unix.Kill(pid, unix.SIGCONT))
	follow(0) // its answer comes after the one before
	if made := g.steps(t); len(made) != 3 {
		t.Errorf("corrections %v: the last one was told to be made earlier", made)
	}
	if g.failedReads > 0 {
		t.Errorf("%d errors in the guest's journal", g.failedReads)
	}
}

// TestLostSetter: a program that has ended, or that an agent started since does not know, is
// replaced.
func TestLostSetter(t *testing.T) {
	g, c := newPerlGuest(t)
	for _, end := range []func(){
		func() { _ = g.perl.Process.Kill() },
		g.restart,
		func() { c.setter.used = time.Now().Add(-setterIdle) },
	} {
		attended(t, c)
		if _, _, _, err := c.Follow(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		end()
		if _, _, _, err := c.Follow(t.Context(), 0); !errors.Is(err, ErrUnattended) || len(g.files) != 0 {
			t.Errorf("without a setter: %v, and the agent has %d files open", err, len(g.files))
		}
		g.restart()
	}
}

// TestIdleSetter: the program ends when nobody speaks to it, as after a takeover or a restart of
// colod.
func TestIdleSetter(t *testing.T) {
	g, c := newPerlGuest(t)
	g.alarm = "alarm(1)"
	attended(t, c)
	err := g.perl.Wait()
	if st, ok := g.perl.ProcessState.Sys().(syscall.WaitStatus); !ok || st.Signal() != syscall.SIGALRM {
		t.Errorf("the end of the program: %v", err)
	}
	if _, _, _, err := c.Follow(t.Context(), 0); !errors.Is(err, ErrUnattended) {
		t.Errorf("after its end: %v", err)
	}
}

// TestSetterDoesNotGrow: old answers take none of the VM's memory.
func TestSetterDoesNotGrow(t *testing.T) {
	g, c := newPerlGuest(t)
	attended(t, c)
	const questions = 5000 // their answers have 60,000 bytes
	fd := fmt.Sprintf("/proc/%d/fd/", g.perl.Process.Pid)
	must.OK(t, os.WriteFile(fd+"100", make([]byte, 12*questions), 0))
	var st unix.Stat_t
	for st.Size < 12*questions {
		time.Sleep(time.Millisecond)
		must.OK(t, unix.Stat(fd+"101", &st))
	}
	if used := st.Blocks * 512; used > 32<<10 {
		t.Errorf("%d bytes are in use", used)
	}
}

// TestLateCallKeepsTheConnection: a call whose time is over before it has written anything costs
// the next one nothing.
func TestLateCallKeepsTheConnection(t *testing.T) {
	_, c := newPerlGuest(t)
	before, err := c.connection(t.Context())
	must.OK(t, err)
	over, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	if _, err := c.begin(over, []byte{flush}); !errors.Is(err, ErrSilent) {
		t.Errorf("a call without time: %v", err)
	}
	if err := before.write(t.Context(), []byte{flush}); err != nil {
		t.Errorf("the connection is closed: %v", err)
	}
}
