package supervise

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp"
)

// monitored is a real process behind a monitor that answers unless it owes an answer.
type monitored struct {
	pid, owes int
	read      int // how often the process was asked for
}

func (m *monitored) PID() int                                        { m.read++; return m.pid }
func (m *monitored) QueryStatus(context.Context) (qmp.Status, error) { return qmp.Status{}, nil }
func (m *monitored) Unanswered() int                                 { return m.owes }
func (m *monitored) Monitor() *qmp.Monitor                           { return nil }
func (m *monitored) Tend(context.Context)                            {}

// TestQEMUWatch: the process of a QEMU that answers is read only once a second, and one that is
// stopped is found when its monitor falls silent.
func TestQEMUWatch(t *testing.T) {
	cmd := exec.Command("cat")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	_, err := cmd.StdinPipe()
	must.OK(t, err)
	must.OK(t, cmd.Start())
	defer cmd.Wait()
	defer cmd.Process.Kill()
	must.OK(t, cmd.Process.Signal(syscall.SIGSTOP))
	must.Come(t, "the process is stopped", func() bool { v, _ := ReadProcess(cmd.Process.Pid); return v.Stopped })

	qemu := &monitored{pid: cmd.Process.Pid}
	w := &qemuWatch{qemu: qemu, waits: func() (bool, Awaits) { return false, Awaits{} }, start: time.Now()}
	watch := func() (err error) { // for as long as a stopped process may take to be found
		for range hangStopped / HangLook {
			w.start = w.start.Add(-HangLook)
			err = w.checkQEMU(t.Context())
		}
		return err
	}
	began := time.Now()
	if err := watch(); err != nil || qemu.read > 1+int(time.Since(began)/strainLook) {
		t.Errorf("it answers: %v, and its process was read %d times", err, qemu.read)
	}
	qemu.owes = 1
	if err := watch(); !errors.As(err, new(certain)) || !strings.Contains(err.Error(), "its process is stopped") {
		t.Errorf("it is silent: %v", err)
	}
	qemu.owes = 0
	if err := watch(); err != nil {
		t.Errorf("it answers again: %v", err)
	}
}
