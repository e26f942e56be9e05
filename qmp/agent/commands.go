package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/internal/util/bounded"
)

// This file has the guest agent's simple commands: ping, shutdown, the freeze of file systems for a
// backup, and the start of colod's own programs in the VM. A command with late set does no harm if
// the agent runs it after the caller has given up (agent.go).

const (
	thawLimit = 10 * time.Second // for the thaw that undoes a failed freeze
	downLimit = 10 * time.Second // for the commands that shut Windows down
)

// Ping asks for a sign of life. The synchronisation before every command is such a sign. guest-ping
// is not used, because the agent writes each ping into the VM's journal.
func (c *Client) Ping(ctx context.Context) error {
	_, err := c.each(ctx)
	return err
}

// ShutDownWindows has the VM shut itself down if its operating system is Windows, whose servers
// ignore the power button while nobody is logged in.
func (c *Client) ShutDownWindows(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, downLimit)
	defer cancel()
	if !c.IsWindows(ctx) {
		return nil
	}
	return c.Shutdown(ctx, "powerdown")
}

// IsWindows reports whether the VM's operating system is Windows. It reports false if the agent
// does not say.
func (c *Client) IsWindows(ctx context.Context) bool {
	var system struct{ ID string }
	err := c.run(ctx, command{name: "guest-get-osinfo", late: true, result: &system})
	return err == nil && system.ID == "mswindows"
}

// Freeze has the VM write out its file systems and hold every write to them until [Client.Thaw]. It
// returns how many file systems are frozen. After an error none is: a freeze that comes late is
// undone. Until the thaw the agent takes no other commands than Ping, Frozen and Thaw.
func (c *Client) Freeze(ctx context.Context) (n int, err error) {
	err = c.run(ctx, command{name: "guest-fsfreeze-freeze", result: &n})
	if refused := (*Error)(nil); errors.As(err, &refused) {
		return 0, err // the agent has undone what it had begun, or the freeze is somebody else's
	}
	if err == nil && n > 0 {
		return n, nil
	}
	if err == nil {
		err = errors.New("the guest agent has found no file system to freeze")
	}
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), thawLimit)
	defer cancel()
	if _, terr := c.Thaw(undo); terr != nil {
		err = fmt.Errorf("%w; and the thaw: %w", err, terr)
	}
	return 0, err
}

// Thaw lets the VM write again, and returns how many file systems were frozen. It is no error if
// none was.
func (c *Client) Thaw(ctx context.Context) (n int, err error) {
	return n, c.run(ctx, command{name: "guest-fsfreeze-thaw", late: true, result: &n})
}

// Frozen reports whether the VM's file systems are frozen.
func (c *Client) Frozen(ctx context.Context) (bool, error) {
	var s string
	err := c.run(ctx, command{name: "guest-fsfreeze-status", late: true, result: &s})
	return s == "frozen", err
}

// program is a program that the agent has started in the VM.
type program struct {
	path string
	pid  int
}

func (c *Client) start(ctx context.Context, path string, args ...string) (program, error) {
	var started struct{ PID int }
	err := c.Run(ctx, "guest-exec", map[string]any{"path": path, "arg": args}, &started)
	c.processes.Delete(started.PID) // a command that had this PID has ended
	return program{path, started.PID}, err
}

// wait returns when the program has ended, or when its end cannot be found out.
func (c *Client) wait(ctx context.Context, p program) (ended bool, err error) {
	for wait := 10 * time.Millisecond; ; wait *= 2 {
		if bounded.Sleep(ctx, wait) != nil {
			return false, silence{ctx.Err()}
		}
		e, err := c.exited(ctx, p.pid)
		switch {
		case err != nil:
			return false, err
		case !e.Exited:
			continue
		case e.Exitcode != 0 || e.Signal != 0:
			err = &Error{Command: "guest-exec", Desc: fmt.Sprintf("%s ended with exit code %d, signal %d", p.path, e.Exitcode, e.Signal)}
		}
		return true, err
	}
}

type exit struct {
	Exited   bool
	Exitcode int
	Signal   int
}

func (c *Client) exited(ctx context.Context, pid int) (e exit, err error) {
	return e, c.run(ctx, command{name: "guest-exec-status", args: func() any { return map[string]int{"pid": pid} }, late: true, result: &e})
}

// notNow is the class of the agent's refusal of a command that is disabled, as all are while file
// systems are frozen.
const notNow = "CommandNotFound"

// Shutdown has the VM shut itself down: mode is "powerdown", "reboot" or "halt". It returns when
// the agent has taken the command; the agent answers only if it refuses.
func (c *Client) Shutdown(ctx context.Context, mode string) error {
	return c.run(ctx, command{name: "guest-shutdown", args: func() any { return map[string]string{"mode": mode} }, mute: time.Second})
}
