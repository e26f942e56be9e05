package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// MaxStdin bounds the standard input of a command in a VM, in bytes.
const MaxStdin = 1 << 20

// ExecRequest asks a VM's guest agent to run a command.
type ExecRequest struct {
	// The program and its arguments; no shell reads them.
	Command []string `json:"command"`
	Stdin   []byte   `json:"stdin,omitempty"` // standard input, at most 1 MiB
}

// ExecResult is how a command in a VM has ended.
type ExecResult struct {
	// Exit status of the program; 128 plus the signal if a signal has ended it.
	ExitCode int64 `json:"exit_code"`
	// Signal that has ended the program, or the exception in Windows.
	Signal int64  `json:"signal,omitempty"`
	Stdout []byte `json:"stdout"`
	Stderr []byte `json:"stderr"`
	// One of the two outputs has reached 16 MiB, and the guest agent has dropped the rest.
	Truncated bool `json:"truncated"`
}

// ExecAnswer is one line of the answer to an ExecRequest. The line with the PID says that the
// command has started. The last line has the result, or says why it is not known.
type ExecAnswer struct {
	PID    int         `json:"pid,omitempty"` // of the command in the VM
	Result *ExecResult `json:"result,omitempty"`
	Error  string      `json:"error,omitempty"`
}

// UnknownResultError says that a command may have run in a VM, or may still run there.
type UnknownResultError struct {
	PID   int // in the VM; 0 if the start was not confirmed
	Cause error
}

func (e *UnknownResultError) Error() string {
	return fmt.Sprintf("the result is not known: %v; the command may have run, and may still be running", e.Cause)
}

func (e *UnknownResultError) Unwrap() error { return e.Cause }

// Exec runs a command in a VM, and waits for its end. The command continues if ctx ends. After any
// error but an [UnknownResultError], it was not started.
func (c *Client) Exec(ctx context.Context, vm string, req ExecRequest) (*ExecResult, error) {
	resp, err := c.Open(ctx, http.MethodPost, vmPath(vm)+"/exec", req)
	if err != nil {
		// The request may have arrived although its answer has not.
		if errors.Is(err, ErrLostContact) {
			err = &UnknownResultError{Cause: ErrLostContact}
		} else if ctx.Err() != nil || errors.Is(err, ErrUnreachable) || CodeOf(err) == CodeTemporary {
			err = &UnknownResultError{Cause: err}
		}
		return nil, err
	}
	defer resp.Body.Close()
	unknown := new(UnknownResultError)
	for lines := json.NewDecoder(resp.Body); unknown.Cause == nil; {
		var a ExecAnswer
		switch err := lines.Decode(&a); {
		case err != nil && ctx.Err() != nil:
			unknown.Cause = ctx.Err()
		case errors.Is(err, ErrLostContact):
			unknown.Cause = ErrLostContact
		case err != nil:
			unknown.Cause = errors.New("the host that ran the VM has failed, or the VM has moved")
		case a.Error != "":
			unknown.Cause = errors.New(a.Error)
		case a.Result != nil:
			return a.Result, nil
		default:
			unknown.PID = a.PID
		}
	}
	return nil, unknown
}
