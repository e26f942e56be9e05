package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/internal/util/lazyre"
	"colod/qmp/agent"
)

// This file answers colod exec, which runs a command inside a VM through QEMU's guest agent.

// routeExec has the primary's host answer a request for a command, if its colod can.
func (s *Server) routeExec(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	if host := d.LastRecord().Primary; s.peers.Peer(host).LacksExec() {
		refuse(w, http.StatusConflict, fmt.Sprintf("host %s runs the VM, and its colod is too old to run commands in it: upgrade that host", host))
		return
	}
	s.atPrimary(s.exec)(w, r)
}

// exec runs a command in a VM, and answers with lines of JSON. It refuses the request only if the
// command was certainly not started.
func (s *Server) exec(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	req, err := readExecRequest(r)
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	// The first entry is there even if this host fails during the command.
	e, began := describeExec(d.Name(), caller(r), req.Command), time.Now()
	s.audit.Write(e)
	send := func(a api.ExecAnswer) { // a client that went away needs no answer
		w.Header().Set("Content-Type", "application/x-ndjson")
		w.Header().Set("Cache-Control", "no-store")
		_ = json.NewEncoder(w).Encode(a)
		_ = http.NewResponseController(w).Flush()
	}
	pid, wait, err := d.StartCommand(ctx, req.Command, req.Stdin)
	if err != nil && !errors.Is(err, agent.ErrUnconfirmed) {
		// The audit log does not get err, because the agent may quote the command in it.
		s.writeAudit(e, began, errors.New("the command was not started"))
		refuse(w, http.StatusConflict, "the command was not started: "+err.Error())
		return
	}
	var ended *agent.Result
	if err == nil {
		send(api.ExecAnswer{PID: pid})
		ended, err = wait()
	}
	if err != nil {
		s.writeAudit(e, began, errors.New("the result is not known"))
		if s.ctx.Err() != nil {
			err = errors.New("colod is being stopped")
		}
		send(api.ExecAnswer{Error: err.Error()})
		return
	}
	result := &api.ExecResult{
		ExitCode: ended.Exitcode, Signal: ended.Signal, Truncated: ended.IsTruncated(),
		Stdout: append([]byte{}, ended.Stdout...), Stderr: append([]byte{}, ended.Stderr...), // never null
	}
	if ended.Signal != 0 {
		result.ExitCode = 128 + ended.Signal
	}
	e.Outcome, e.Args["exit_code"] = "done", result.ExitCode
	s.writeAudit(e, began, nil)
	send(api.ExecAnswer{Result: result})
}

func readExecRequest(r *http.Request) (req api.ExecRequest, err error) {
	text, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, 2*api.MaxStdin))
	if err == nil {
		err = strictJSON(text, &req)
	}
	switch {
	case err != nil:
		return req, fmt.Errorf("body is not what is expected: %w", err)
	case len(req.Command) == 0 || req.Command[0] == "":
		return req, errors.New("the command names no program")
	case slices.ContainsFunc(req.Command, func(arg string) bool { return strings.Contains(arg, "\x00") }):
		return req, errors.New("an argument has a zero byte")
	case len(req.Stdin) > api.MaxStdin:
		return req, errors.New("the standard input has more than 1 MiB")
	}
	return req, nil
}

// programPath matches as much of a command's first word as can be a program's path.
var programPath = lazyre.New(`^[\w./\\:+-]{0,200}`)

// describeExec returns a command's first entry in the audit log. The role read sees that log, and
// arguments may hold passwords, so they are only counted. The first word may be a whole command
// line by mistake, so it is cut.
func describeExec(vm string, who api.AuditWho, command []string) api.AuditEntry {
	args := map[string]any{"program": cmp.Or(programPath().FindString(command[0]), "?"), "arguments": len(command) - 1}
	return api.AuditEntry{Pair: vm, What: "exec", Who: who, Args: args, Outcome: "begun"}
}
