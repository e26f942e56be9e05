package agent_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/agent"
	"colod/qmp/agent/agenttest"
)

type object = map[string]any

var errNoPID = errors.New("PID 7 does not exist")

// execAgent starts each program as process 7, but has no shell. It answers the questions about the
// process with statuses, one after the other. starts counts the programs.
func execAgent(t *testing.T, statuses ...any) (c *agent.Client, starts *atomic.Int32) {
	starts = new(atomic.Int32)
	return client(t, func(name string, args json.RawMessage) (any, error) {
		switch {
		case name == "guest-fsfreeze-status":
			return "thawed", nil
		case name == "guest-exec" && bytes.Contains(args, []byte("/bin/sh")):
			return nil, errors.New("no such file")
		case name == "guest-exec":
			starts.Add(1)
			return object{"pid": 7}, nil
		case len(statuses) == 0:
			return nil, errNoPID
		}
		status := statuses[0]
		statuses = statuses[1:]
		return status, nil
	}), starts
}

func TestExecReturnsItsOwnResult(t *testing.T) {
	running, full := object{"exited": false}, bytes.Repeat([]byte{0, 0xff}, agent.MaxOutput/2)
	ended := func(code int, out []byte) object { return object{"exited": true, "exitcode": code, "out-data": out} }
	for name, c := range map[string]struct {
		statuses []any
		want     *agent.Result
	}{
		"ends":                     {[]any{running, ended(3, []byte("out"))}, &agent.Result{Exitcode: 3, Stdout: []byte("out")}},
		"much output":              {[]any{ended(0, full)}, &agent.Result{Stdout: full}},
		"an old result of its PID": {[]any{ended(0, []byte("old")), running, ended(4, nil)}, &agent.Result{Exitcode: 4}},
		"the agent has restarted":  {[]any{running}, nil},
	} {
		a, starts := execAgent(t, c.statuses...)
		p, err := a.Exec(t.Context(), []string{"prog"}, nil)
		must.OK(t, err)
		got, err := p.Wait(t.Context())
		switch {
		case starts.Load() != 1 || (err == nil) != (c.want != nil):
			t.Errorf("%s: %d starts, %v", name, starts.Load(), err)
		case err != nil:
		case got.Exitcode != c.want.Exitcode || !slices.Equal(got.Stdout, c.want.Stdout) || got.IsTruncated() != (name == "much output"):
			t.Errorf("%s: exit code %d, %.20q, truncated %v", name, got.Exitcode, got.Stdout, got.IsTruncated())
		}
	}
}

// After a reboot, the program that sets the clock may get the PID of a command.
func TestExecTakesNoResultOfALaterProgram(t *testing.T) {
	a, _ := execAgent(t, object{"exited": false}, object{"exited": true})
	p, err := a.Exec(t.Context(), []string{"prog"}, nil)
	must.OK(t, err)
	a.Attend(t.Context())
	if result, err := p.Wait(t.Context()); err == nil {
		t.Errorf("the command has the result %+v", result)
	}
}

func TestExecWithoutAnAnswerIsNotRepeated(t *testing.T) {
	var starts atomic.Int32
	a := client(t, func(name string, args json.RawMessage) (any, error) {
		if name != "guest-exec" || !bytes.Contains(args, []byte("prog")) {
			return nil, errors.New("refused")
		}
		starts.Add(1)
		return agenttest.Silent{}, nil
	})
	if _, err := a.Exec(within(t, 2*time.Second), []string{"prog"}, nil); !errors.Is(err, agent.ErrUnconfirmed) || starts.Load() != 1 {
		t.Errorf("%d starts: %v", starts.Load(), err)
	}
}

// The agent refuses a command in the same words during a freeze, and if commands are forbidden.
func TestExecTellsAFreezeFromAProhibition(t *testing.T) {
	for _, isForbidden := range []bool{false, true} {
		var frozen atomic.Int32
		frozen.Store(2)
		a := client(t, func(name string, _ json.RawMessage) (any, error) {
			switch {
			case name == "guest-fsfreeze-status" && frozen.Add(-1) > 0:
				return "frozen", nil
			case name == "guest-fsfreeze-status":
				return "thawed", nil
			case isForbidden || frozen.Load() > 0:
				return nil, agenttest.ErrDisabled
			}
			return object{"pid": 7, "exited": true, "exitcode": 1}, nil
		})
		if _, err := a.Exec(t.Context(), []string{"prog"}, nil); errors.Is(err, agent.ErrDisabled) != isForbidden || err != nil && !isForbidden {
			t.Errorf("forbidden %v: %v", isForbidden, err)
		}
	}
}
