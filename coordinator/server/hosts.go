package server

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/site/hostapi"
	"colod/internal/sys/priority"
)

// This file has the routes that act on a named host, and those that run one of colod's own commands
// in a child process. The web page drains a host or starts a backup with them. A host "has a part"
// in a VM if the VM lists it, or if it has or is getting a copy.

// hostRoutes registers the routes that are answered by the host that their path names.
func (s *Server) hostRoutes(register func(pattern string, h func(http.ResponseWriter, *http.Request))) {
	const host, vm = " /v1/hosts/{host}", " /v1/hosts/{host}/pairs/{name}"
	register("GET"+host+"/audit", s.atHost(s.auditLog))
	register("POST"+host+"/drain", s.atHost(s.serveEvacuation("drain")))
	register("POST"+host+"/resume", s.atHost(s.serveEvacuation("resume")))
	register("GET"+vm+"/reports", s.atHost(s.ofVM(s.reports)))
	register("GET"+vm+"/checkpoints", s.atHost(s.ofVM(s.checkpoints)))
	register("POST"+vm+"/backup", s.atHost(s.ofVM(s.startBackup)))
}

// atHost returns a handler that passes a request on to the host in its path, or calls here on that
// host.
//
// A host answers another host only if the two share the request's VM. If the request names none of
// its VMs, they must share all of them. That also holds for an unknown name, because the refusal of
// such a name lists the host's VMs.
func (s *Server) atHost(here http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		host, drivers := r.PathValue("host"), s.roster.Drivers()
		from, isFromHost := r.Context().Value(fromHost{}).(string)
		vm := r.PathValue("name")
		if r.Method == http.MethodGet {
			vm = cmp.Or(vm, r.URL.Query().Get("pair"))
		}
		if s.roster.Driver(vm) == nil {
			vm = ""
		}
		// isForeign reports whether the request concerns d's VM, and the sender has no part in that
		// VM. A request without a VM concerns all of them.
		isForeign := func(d *driver.Driver) bool {
			return d.Name() == cmp.Or(vm, d.Name()) && !d.HasPart(from)
		}
		switch {
		// A request from another host is never passed on again, so it must be meant for this host.
		case isFromHost && (host != s.cfg.Node || slices.ContainsFunc(drivers, isForeign)):
			refuse(w, http.StatusForbidden, fmt.Sprintf("host %s has a VM that it does not share with host %s: run the command on host %[1]s", host, from))
		case host == s.cfg.Node:
			here(w, r)
		case s.peers.Peer(host) == nil:
			refuse(w, http.StatusServiceUnavailable, fmt.Sprintf("no host %q answers; see colod host list", host))
		default:
			s.forward(w, r, host, func() bool { return true }, nil, func(err error) string { return fmt.Sprintf("host %s does not answer: %v", host, err) })
		}
	}
}

// serveEvacuation returns a handler that runs colod host drain or colod host resume, and streams
// its progress.
func (s *Server) serveEvacuation(verb string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		// net/http notices a client that has gone only after the body was read.
		if err := body(r, &struct{}{}); err != nil {
			refuse(w, http.StatusBadRequest, err.Error())
			return
		}
		streamProgress(s, w, r, api.AuditEntry{What: "host " + verb}, makeJobAnswer, func(ctx context.Context, tell func(hostapi.JobStep)) (*string, error) {
			return s.runCommand(ctx, tell, "host", verb, fmt.Sprint("--json=", r.URL.Query().Get("json") == "true"))
		})
	}
}

// startBackup requests a backup into the directory backup.to. It leaves a file in run_dir, for
// which the systemd unit colod-backup-wanted.path watches. A daemon that runs as root runs the
// backup itself.
func (s *Server) startBackup(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	if s.roster.Applied().Backup.To == "" {
		refuse(w, http.StatusConflict, "backups have no directory yet: run colod set backup.to=DIRECTORY")
		return
	}
	if os.Geteuid() != 0 && filepath.Clean(s.cfg.RunDir) != "/run/colod" {
		refuse(w, http.StatusConflict, "colod-backup-wanted.path sees requests only with run_dir /run/colod: run colod backup instead")
		return
	}
	e := api.AuditEntry{Pair: d.Name(), What: "request backup", Who: caller(r)}
	streamProgress(s, w, r, e, makeJobAnswer, func(ctx context.Context, tell func(hostapi.JobStep)) (*string, error) {
		err := os.WriteFile(filepath.Join(s.cfg.RunDir, hostapi.BackupWanted+d.Name()), nil, 0o600)
		if err == nil && os.Geteuid() == 0 { // colod does not run under its systemd unit
			return s.runCommand(ctx, tell, "backup", "--nightly", "--wanted", s.cfg.RunDir, "--config", s.cfg.File)
		}
		return new("The backup is requested, and the events will show its result."), err
	})
}

// exportReport answers with the HTML page of colod report export. Only one page is made at a time,
// because each takes a process that reads all reports.
func (s *Server) exportReport(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	s.exporting.Lock()
	page, err := s.runCommand(r.Context(), func(hostapi.JobStep) {}, "report", "export", d.Name(), "--format=html")
	s.exporting.Unlock()
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Disposition", `attachment; filename="divergences-`+d.Name()+`.html"`)
	fmt.Fprint(w, *page)
}

func makeJobAnswer(step *hostapi.JobStep, result *string, problem string) any {
	return hostapi.JobAnswer{Progress: step, Result: result, Error: problem}
}

// runCommand runs a command of colod against this daemon, and returns its standard output. So the
// API and the command line share one implementation of each task. tell gets the command's lines of
// progress. When ctx ends, the command is interrupted as by Ctrl-C.
func (s *Server) runCommand(ctx context.Context, tell func(hostapi.JobStep), args ...string) (*string, error) {
	if s.program == "" {
		return nil, errors.New("this daemon runs no commands")
	}
	var out, problem strings.Builder
	cmd := exec.CommandContext(ctx, s.program, append(args, "--socket", s.cfg.API.Socket)...)
	cmd.Stdout, cmd.WaitDelay, cmd.Cancel = &out, 30*time.Second, func() error { return cmd.Process.Signal(os.Interrupt) }
	steps, err := cmd.StderrPipe()
	if err = cmp.Or(err, cmd.Start()); err != nil {
		return nil, err
	}
	// The command has inherited the daemon's scheduling priority, which is above that of the VMs.
	_ = priority.Set(cmd.Process.Pid, 0)
	for lines := bufio.NewScanner(steps); lines.Scan(); {
		// The command's error begins with "colod: ", and takes all further lines. The lines before
		// it are progress.
		if text, isError := strings.CutPrefix(lines.Text(), "colod: "); isError || problem.Len() > 0 {
			problem.WriteString(text + " ")
		} else {
			tell(hostapi.JobStep{What: text})
		}
	}
	if err := cmd.Wait(); err != nil {
		var answer struct{ Error struct{ Message string } }
		_ = json.Unmarshal([]byte(out.String()), &answer) // with --json
		return nil, errors.New(cmp.Or(strings.TrimSpace(problem.String()), answer.Error.Message, err.Error()))
	}
	return new(out.String()), nil
}
