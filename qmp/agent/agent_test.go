package agent_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/agent"
	"colod/qmp/agent/agenttest"
)

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

func client(t *testing.T, answer agenttest.Agent) *agent.Client {
	t.Helper()
	c := agent.New(agenttest.Serve(t, answer))
	t.Cleanup(c.Close)
	must.Come(t, "the connection", c.Connected)
	return c
}

func TestCommands(t *testing.T) {
	behind := 3 * time.Second
	frozen := false
	c := client(t, func(name string, args json.RawMessage) (any, error) {
		switch name {
		case "guest-ping":
			return nil, nil
		case "guest-get-time":
			return time.Now().Add(-behind).UnixNano(), nil
		case "guest-set-time":
			var a struct{ Time int64 }
			err := json.Unmarshal(args, &a)
			behind = time.Since(time.Unix(0, a.Time))
			return nil, err
		case "guest-fsfreeze-freeze":
			frozen = true
			return 2, nil
		case "guest-fsfreeze-thaw":
			frozen = false
			return 2, nil
		case "guest-fsfreeze-status":
			if frozen {
				return "frozen", nil
			}
			return "thawed", nil
		case "guest-shutdown":
			return agenttest.Silent{}, nil
		}
		return nil, fmt.Errorf("The command %s has not been found", name)
	})
	ctx := within(t, 20*time.Second)
	must.OK(t, c.Ping(ctx))
	if lag, exact, err := c.Lag(ctx); err != nil || lag+exact < behind || lag-exact > behind {
		t.Errorf("lag %v within %v, %v; want %v", lag, exact, err, behind)
	}
	must.OK(t, c.SetTime(ctx))
	if lag, exact, err := c.Lag(ctx); err != nil || lag+exact < 0 || lag-exact > time.Second {
		t.Errorf("after it was set the clock is %v behind, %v", lag, err)
	}
	if n, err := c.Freeze(ctx); err != nil || n != 2 {
		t.Errorf("freeze: %d, %v", n, err)
	}
	if is, err := c.Frozen(ctx); err != nil || !is {
		t.Errorf("frozen: %v, %v", is, err)
	}
	if n, err := c.Thaw(ctx); err != nil || n != 2 {
		t.Errorf("thaw: %d, %v", n, err)
	}
	must.OK(t, c.Shutdown(ctx, "powerdown"))
	var refused *agent.Error
	if err := c.Run(ctx, "guest-nothing", nil, nil); !errors.As(err, &refused) || !strings.Contains(err.Error(), "guest-nothing") {
		t.Errorf("unknown command: %v", err)
	}
}

// TestLateAnswer: what comes after its caller has gone is not taken for the answer to the next
// question.
func TestLateAnswer(t *testing.T) {
	release := make(chan struct{})
	c := client(t, func(name string, _ json.RawMessage) (any, error) {
		if name == "guest-get-slow" {
			<-release
			return 1, nil
		}
		return 2, nil
	})
	var n int
	if err := c.Run(within(t, 50*time.Millisecond), "guest-get-slow", nil, &n); !errors.Is(err, agent.ErrSilent) || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("%v", err)
	}
	close(release)
	if err := c.Run(within(t, 20*time.Second), "guest-get-fast", nil, &n); err != nil || n != 2 {
		t.Errorf("%d, %v; want 2", n, err)
	}
}

// TestLateFreeze: a freeze that comes when nobody waits for it any more is undone.
func TestLateFreeze(t *testing.T) {
	var frozen atomic.Bool
	slow, late := make(chan struct{}), make(chan struct{})
	c := client(t, func(name string, _ json.RawMessage) (any, error) {
		switch name {
		case "guest-fsfreeze-freeze":
			close(slow)
			<-late
			frozen.Store(true)
			return 1, nil
		case "guest-fsfreeze-thaw":
			frozen.Store(false)
			return 1, nil
		}
		return nil, errors.New("disabled while frozen")
	})
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-slow
		cancel()
		close(late)
	}()
	if n, err := c.Freeze(ctx); n != 0 || !errors.Is(err, context.Canceled) {
		t.Fatalf("%d, %v", n, err)
	}
	if frozen.Load() {
		t.Error("the guest stands still")
	}
}

// TestForeignFreeze: a freeze that the agent refuses leaves that of somebody else alone.
func TestForeignFreeze(t *testing.T) {
	c := client(t, func(name string, _ json.RawMessage) (any, error) {
		if name != "guest-fsfreeze-freeze" {
			t.Errorf("%s", name)
		}
		return nil, errors.New("The command guest-fsfreeze-freeze has been disabled: the agent is in frozen state")
	})
	var refused *agent.Error
	if _, err := c.Freeze(within(t, 20*time.Second)); !errors.As(err, &refused) {
		t.Errorf("%v", err)
	}
}

// TestAbsent: without a socket, or an agent behind it, calls end with their time, and a later one
// works.
func TestAbsent(t *testing.T) {
	dir, err := os.MkdirTemp("", "agent-")
	must.OK(t, err)
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "agent.sock")
	c := agent.New(path)
	defer c.Close()
	if err := c.Ping(within(t, 30*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), path) {
		t.Errorf("without a socket: %v", err)
	}
	l, err := net.Listen("unix", path)
	must.OK(t, err)
	l.(*net.UnixListener).SetUnlinkOnClose(false) // another will be there
	defer l.Close()
	conn, err := l.Accept()
	must.OK(t, err)
	must.Come(t, "the connection", c.Connected)
	if err := c.Ping(within(t, 30*time.Millisecond)); !errors.Is(err, agent.ErrSilent) || !strings.HasSuffix(err.Error(), "qemu-guest-agent)") {
		t.Errorf("without an agent: %v", err)
	}
	conn.Close()
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	must.OK(t, os.Symlink(agenttest.Serve(t, func(string, json.RawMessage) (any, error) { return nil, nil }), path))
	l.Close()
	if err := c.Ping(within(t, 20*time.Second)); err != nil {
		t.Errorf("with an agent: %v", err)
	}
}

// TestNoise: a VM that sends senseless or endless lines is read, and its agent still found.
func TestNoise(t *testing.T) {
	c := client(t, func(name string, _ json.RawMessage) (any, error) {
		if name == "guest-noise" {
			return strings.Repeat("x", 1<<20), nil
		}
		return nil, nil
	})
	if err := c.Run(within(t, 100*time.Millisecond), "guest-noise", nil, nil); !errors.Is(err, agent.ErrSilent) {
		t.Errorf("an endless line: %v", err)
	}
	must.OK(t, c.Ping(within(t, 20*time.Second)))
}

// TestBusyAgent: whoever waits behind a command that is not answered learns the same as the one
// before.
func TestBusyAgent(t *testing.T) {
	asked := make(chan struct{})
	c := client(t, func(string, json.RawMessage) (any, error) {
		close(asked)
		return agenttest.Silent{}, nil
	})
	first := within(t, 20*time.Second)
	go func() { _ = c.Run(first, "guest-get-slow", nil, nil) }()
	<-asked
	if err := c.Ping(within(t, 30*time.Millisecond)); !errors.Is(err, agent.ErrSilent) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
}

// TestRefusalIsPlainText: a VM writes what it likes into the reason of a refusal, and people read
// that on their terminals.
func TestRefusalIsPlainText(t *testing.T) {
	said := "\x1b[2J\x1b]0;owned\x07 ok, frozen\n" + strings.Repeat("x", 100<<10)
	c := client(t, func(string, json.RawMessage) (any, error) { return nil, errors.New(said) })
	_, err := c.Freeze(within(t, 20*time.Second))
	if err == nil || !strings.Contains(err.Error(), `\x1b[2J`) || strings.ContainsAny(err.Error(), "\x1b\x07\n") || len(err.Error()) > 1200 {
		t.Errorf("%.200q", err)
	}
}
