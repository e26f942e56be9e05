package backup

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"colod/qmp/agent"
	"colod/qmp/agent/agenttest"
	"colod/qmp/disk"
)

// withAgent makes the backups of a running VM that has this guest agent, or none if the agent is
// nil.
func withAgent(t *testing.T, a *agent.Client) (k *Backups, wait func()) {
	var work sync.WaitGroup
	return &Backups{
		Ctx: t.Context(), Go: work.Go, Layout: &disk.Layout{Disks: []disk.Disk{{Kind: disk.Replicated}}},
		Agent: func() *agent.Client { return a }, Stands: func() string { return "" }}, work.Wait
}

// TestFreeze: the VM's file systems are frozen for the snapshot and released after it, and whatever
// keeps the guest agent from that is reported.
func TestFreeze(t *testing.T) {
	k, _ := withAgent(t, nil)
	if _, why := k.freeze(t.Context()); !strings.Contains(why, "no guest agent") {
		t.Errorf("a guest without an agent: %q", why)
	}
	frozen, refuse := 0, false
	c := agent.New(agenttest.Serve(t, func(name string, _ json.RawMessage) (any, error) {
		switch name {
		case "guest-fsfreeze-freeze":
			if refuse {
				return nil, errors.New("file systems are busy")
			}
			frozen = 2
			return frozen, nil
		case "guest-fsfreeze-thaw":
			n := frozen
			frozen = 0
			return n, nil
		}
		return nil, nil
	}))
	defer c.Close()
	k.Agent = func() *agent.Client { return c }
	thaw, why := k.freeze(t.Context())
	if why != "" || frozen != 2 {
		t.Fatalf("not frozen: %q, %d", why, frozen)
	}
	thaw()
	if frozen != 0 {
		t.Error("still frozen")
	}
	refuse = true
	thaw, why = k.freeze(t.Context())
	thaw()
	if !strings.Contains(why, "busy") || frozen != 0 {
		t.Errorf("refused: %q, %d frozen", why, frozen)
	}
	k.Stands = func() string { return "the guest is paused" }
	if _, why := k.freeze(t.Context()); why != "the guest is paused" {
		t.Errorf("a guest that is paused: %q", why)
	}
}

// TestThawThatFails: an agent that does not thaw the VM's file systems is asked until it does, and
// the supervision reports the problem meanwhile.
func TestThawThatFails(t *testing.T) {
	var thaws atomic.Int32
	mended := make(chan struct{})
	c := agent.New(agenttest.Serve(t, func(name string, _ json.RawMessage) (any, error) {
		if name != "guest-fsfreeze-thaw" {
			return nil, nil
		}
		thaws.Add(1)
		select {
		case <-mended:
			return 1, nil
		default:
			return nil, errors.New("out of order")
		}
	}))
	defer c.Close()
	k, wait := withAgent(t, c)
	k.thaw(t.Context(), c)
	if err := k.Frozen(); err == nil || !strings.Contains(err.Error(), "file systems are frozen") {
		t.Errorf("the supervision says: %v", err)
	}
	close(mended)
	wait()
	if n := thaws.Load(); n != 2 {
		t.Errorf("the agent was asked %d times", n)
	}
	if err := k.Frozen(); err != nil {
		t.Errorf("after the release the supervision says: %v", err)
	}
}

// TestReleaseAfterFailure: a VM that a failed host or colod has left frozen is released, also if
// its agent is slow at first or refuses the first request.
func TestReleaseAfterFailure(t *testing.T) {
	var asked, thaws atomic.Int32
	c := agent.New(agenttest.Serve(t, func(name string, _ json.RawMessage) (any, error) {
		switch name {
		case "guest-fsfreeze-status":
			if asked.Add(1) == 1 {
				return agenttest.Silent{}, nil
			}
			return "frozen", nil
		case "guest-fsfreeze-thaw":
			if thaws.Add(1) == 1 {
				return nil, errors.New("out of order")
			}
			return 1, nil
		}
		return nil, nil
	}))
	defer c.Close()
	k, wait := withAgent(t, c)
	k.Release(c)
	wait()
	if n := thaws.Load(); n != 2 {
		t.Errorf("the agent was asked %d times to release the file systems, want 2", n)
	}
}

// TestFreezeThatIsLate: the agent has frozen the file systems when nobody waits for it any more,
// and refuses the first thaw.
func TestFreezeThatIsLate(t *testing.T) {
	var frozen atomic.Bool
	var thaws atomic.Int32
	c := agent.New(agenttest.Serve(t, func(name string, _ json.RawMessage) (any, error) {
		switch name {
		case "guest-fsfreeze-freeze":
			frozen.Store(true)
			return agenttest.Silent{}, nil
		case "guest-fsfreeze-status":
			return map[bool]string{false: "thawed", true: "frozen"}[frozen.Load()], nil
		case "guest-fsfreeze-thaw":
			if thaws.Add(1) == 1 {
				return nil, errors.New("out of order")
			}
			frozen.Store(false)
			return 1, nil
		}
		return nil, nil
	}))
	defer c.Close()
	k, wait := withAgent(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	thaw, why := k.freeze(ctx)
	thaw()
	wait()
	if why == "" || frozen.Load() {
		t.Errorf("%q; still frozen: %v", why, frozen.Load())
	}
}

// TestFreezeOfWindows: Windows lets its programs write again after ten seconds, also if the
// snapshot is not there yet. The backup is not called consistent then, and nobody is told that file
// systems are frozen.
func TestFreezeOfWindows(t *testing.T) {
	guest := new(agenttest.Windows)
	c := agent.New(agenttest.Serve(t, guest.Answer))
	defer c.Close()
	k, wait := withAgent(t, c)
	thaw, why := k.freeze(t.Context())
	if late := thaw(); why != "" || late != "" {
		t.Errorf("in time: %q, %q", why, late)
	}
	thaw, why = k.freeze(t.Context())
	guest.Lapse()
	if late := thaw(); why != "" || !strings.Contains(late, "limited up to 10 seconds") {
		t.Errorf("late: %q, %q", why, late)
	}
	if err := k.Frozen(); err != nil {
		t.Errorf("the supervision says: %v", err)
	}
	wait()
}

// TestOptionalAgent: a backup does not wait for an agent that has never answered, and uses one that
// has.
func TestOptionalAgent(t *testing.T) {
	c := agent.NewOptional(agenttest.Serve(t, func(string, json.RawMessage) (any, error) { return 1, nil }))
	defer c.Close()
	k, _ := withAgent(t, c)
	if _, why := k.freeze(t.Context()); !strings.Contains(why, "no guest agent") {
		t.Fatalf("before an answer: %q", why)
	}
	if err := c.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	thaw, why := k.freeze(t.Context())
	if why != "" || thaw() != "" {
		t.Errorf("after an answer: %q", why)
	}
}
