package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/internal/util/bounded"
)

// This file runs an administrator's command in the VM. The agent starts the command, collects its
// output, and gives output and status to the first caller that asks after its end. Then it forgets
// the command. So colod repeats a start only if the agent has refused it, and cannot ask again for
// a result that was lost.

// MaxOutput is how many bytes the agent keeps of each of a command's two outputs
// (GUEST_EXEC_MAX_OUTPUT in qga/commands.c).
const MaxOutput = 16 << 20

const (
	// maxResult bounds the agent's line with both outputs in base64.
	maxResult = 3 * MaxOutput
	// lifeLimit is how long the agent may take for a sign of life. Other callers wait meanwhile.
	lifeLimit = 5 * time.Second
	// answerLimit is how long an agent that lives may take for a command's input or output, and how
	// long it may be silent or frozen.
	answerLimit = time.Minute
	// slowestPoll is the longest time between two polls for a command's end. The agent logs each
	// poll in the VM.
	slowestPoll = 2 * time.Second
)

var (
	// ErrUnconfirmed says that the agent has got a command, and has not said whether it started it.
	ErrUnconfirmed = errors.New("the guest agent has not confirmed the start")
	// ErrDisabled says that the agent's configuration forbids commands.
	ErrDisabled = errors.New("the guest agent does not allow guest-exec and guest-exec-status (in the VM: allow both " +
		"in /etc/sysconfig/qemu-ga or /etc/qemu/qemu-ga.conf, and restart qemu-guest-agent)")
	errForgotten = errors.New("the guest agent no longer knows the command, as after a restart of the agent or the VM")
	errFrozen    = errors.New("the VM's file systems stay frozen")
)

// Process is a command that the agent has started.
type Process struct {
	PID    int // in the VM
	client *Client
}

// Result is how a command has ended.
type Result struct {
	Exitcode int64
	Signal   int64  // the signal that ended it, or the exception in Windows; 0 for none
	Stdout   []byte `json:"out-data"`
	Stderr   []byte `json:"err-data"`
}

// IsTruncated reports whether the agent may have dropped output. Its own fields for that are not
// used, because some versions always send false in them.
func (r *Result) IsTruncated() bool { return max(len(r.Stdout), len(r.Stderr)) >= MaxOutput }

// Exec starts a program with its arguments and its standard input. The caller must call
// [Process.Wait]. After any error but [ErrUnconfirmed], the program was not started.
func (c *Client) Exec(ctx context.Context, argv []string, stdin []byte) (*Process, error) {
	c.starting.Lock()
	defer c.starting.Unlock()
	if err := c.awaitThaw(ctx); err != nil {
		return nil, err
	}
	defer c.yieldPrecedence(ctx)()
	p, err := c.startOnce(ctx, argv, stdin)
	if isNotNow(err) { // a backup may have frozen the file systems since
		if err = c.awaitThaw(ctx); err == nil {
			p, err = c.startOnce(ctx, argv, stdin)
		}
	}
	if isNotNow(err) {
		err = ErrDisabled
	}
	return p, err
}

func isNotNow(err error) bool {
	refused, ok := errors.AsType[*Error](err)
	return ok && refused.Class == notNow
}

// awaitThaw returns nil when the agent answers, and has not frozen the file systems.
func (c *Client) awaitThaw(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < answerLimit; {
		// A backup's freeze may occupy the agent for ten seconds.
		ask, cancel := context.WithTimeout(ctx, 3*lifeLimit)
		frozen, err := c.Frozen(ask)
		cancel()
		if _, isRefused := errors.AsType[*Error](err); isRefused { // this agent is not allowed to freeze
			return nil
		}
		if err != nil || !frozen {
			return err
		}
		if err := bounded.Sleep(ctx, redial); err != nil {
			return err
		}
	}
	return errFrozen
}

// yieldPrecedence takes the priority of [Client.Precede] from the agent until restore is called. A
// command would inherit that priority, and take the processors from the VM's services.
func (c *Client) yieldPrecedence(ctx context.Context) (restore func()) {
	ask, cancel := context.WithTimeout(ctx, lifeLimit)
	defer cancel()
	// The 19th field of stat is the nice value (proc_pid_stat(5)).
	p, err := c.start(ask, "/bin/sh", "-c", `read -r s </proc/$$/stat; set -- $s; [ "${19}" = -19 ] && renice 0 -p $PPID`)
	if err != nil {
		return func() {}
	}
	// A shell whose end is not known may have taken the priority.
	if ended, err := c.wait(ask, p); ended && err != nil { // the agent has no such priority
		return func() {}
	}
	return func() {
		ask, cancel := context.WithTimeout(context.WithoutCancel(ctx), lifeLimit)
		defer cancel()
		_ = c.Precede(ask) // without it, the clock is set a little later
	}
}

func (c *Client) startOnce(ctx context.Context, argv []string, stdin []byte) (*Process, error) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	var started struct{ PID int }
	var sent time.Time
	cmd := ready("guest-exec", struct {
		Path    string   `json:"path"`
		Args    []string `json:"arg,omitempty"`
		Stdin   []byte   `json:"input-data,omitempty"`
		Capture bool     `json:"capture-output"`
	}{argv[0], argv[1:], stdin, true}, &started)
	cmd.sent = &sent
	err := c.run(ctx, cmd)
	if _, isRefused := errors.AsType[*Error](err); err != nil && !isRefused && !sent.IsZero() {
		return nil, ErrUnconfirmed
	} else if err != nil {
		return nil, err
	}
	p := &Process{PID: started.PID, client: c}
	c.processes.Store(p.PID, p)
	return p, nil
}

// Wait returns how the command has ended. Other callers can use the agent meanwhile. After an error
// nothing is known of the command, and it may still run.
func (p *Process) Wait(ctx context.Context) (*Result, error) {
	defer p.client.processes.CompareAndDelete(p.PID, p)
	var found *Result
	for began, answered := time.Now(), time.Now(); ; {
		result, wasAsked, err := p.poll(ctx)
		_, isRefused := errors.AsType[*Error](err)
		switch owner, _ := p.client.processes.Load(p.PID); {
		case owner != p: // a later program has the same PID, so the answer may be about that one
			return nil, errForgotten
		case result != nil:
			// The agent keeps each result that nobody has fetched, and answers with the oldest one
			// for a PID. So a result is this command's only if the agent then has no other.
			found, answered = result, time.Now()
			continue
		case err == nil:
			found, answered = nil, time.Now()
		case isRefused && !isNotNow(err) && found != nil:
			return found, nil
		case isRefused && !isNotNow(err):
			return nil, errForgotten
		case isRefused:
			if err := p.client.awaitThaw(ctx); err != nil {
				return nil, err
			}
			if time.Since(answered) > answerLimit {
				return nil, ErrDisabled
			}
		case !errors.Is(err, ErrSilent) || time.Since(answered) > answerLimit:
			return nil, err
		case wasAsked: // a result may have been lost in the silence
			found = nil
		}
		if err := bounded.Sleep(ctx, min(20*time.Millisecond+time.Since(began)/8, slowestPoll)); err != nil {
			return nil, fmt.Errorf("wait for the command: %w", err)
		}
	}
}

// poll asks once whether the command has ended, and returns nil if it has not. Only an agent that
// has just shown life gets the long time limit that much output needs.
func (p *Process) poll(ctx context.Context) (_ *Result, wasAsked bool, err error) {
	ping, cancel := context.WithTimeout(ctx, lifeLimit)
	defer cancel()
	if err := p.client.Ping(ping); err != nil {
		return nil, false, err
	}
	ctx, cancel = context.WithTimeout(ctx, answerLimit)
	defer cancel()
	var status struct {
		Exited bool
		Result
	}
	cmd := ready("guest-exec-status", map[string]int{"pid": p.PID}, &status)
	cmd.isLarge = true
	if err := p.client.run(ctx, cmd); err != nil || !status.Exited {
		return nil, true, err
	}
	return &status.Result, true, nil
}
