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
	"colod/internal/site/hostapi"
	"colod/internal/sys/priority"
)

// hostRoutes are answered by the host that they name.
func (s *Server) hostRoutes(register func(pattern string, h func(http.ResponseWriter, *http.Request))) {
	const host, vm = " /v1/hosts/{host}", " /v1/hosts/{host}/pairs/{name}"
	register("GET"+host+"/audit", s.atHost(s.auditLog))
	register("POST"+host+"/drain", s.atHost(s.serveEvacuation("drain")))
	register("POST"+host+"/resume", s.atHost(s.serveEvacuation("resume")))
	register("GET"+vm+"/reports", s.atHost(s.ofPair(s.reports)))
	register("GET"+vm+"/checkpoints", s.atHost(s.ofPair(s.checkpoints)))
	register("POST"+vm+"/backup", s.atHost(s.ofPair(s.startBackup)))
}

// atHost passes a request on to the host in its path. A host answers only those with which it shares
// the VM, or all its VMs if the request names none of them: the refusal of a name lists the others.
func (s *Server) atHost(here http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		host, drivers := r.PathValue("host"), s.node.Drivers()
		from, passed := r.Context().Value(fromNode{}).(string)
		vm := r.PathValue("name")
		if r.Method == http.MethodGet {
			vm = cmp.Or(vm, r.URL.Query().Get("pair"))
		}
		if s.node.Driver(vm) == nil {
			vm = ""
		}
		isForeign := func(d *driver.Driver) bool {
			return d.Name() == cmp.Or(vm, d.Name()) && !d.HasPart(from)
		}
		switch peer := s.node.Peer(host); {
		case passed && (host != s.cfg.Node || slices.ContainsFunc(drivers, isForeign)):
			refuse(w, http.StatusForbidden, fmt.Sprintf("host %s has a VM that it does not share with host %s: run the command on host %[1]s", host, from))
		case host == s.cfg.Node:
			here(w, r)
		case peer == nil:
			refuse(w, http.StatusServiceUnavailable, fmt.Sprintf("no host %q answers; see colod host list", host))
		case !slices.Contains(peer.Answers, hostapi.Offer):
			refuse(w, http.StatusNotImplemented, fmt.Sprintf("host %s has an older colod (%s): run the command there", host, peer.Colod))
		default:
			s.forward(w, r, host, func() bool { return true }, nil, func(err error) string { return fmt.Sprintf("host %s does not answer: %v", host, err) })
		}
	}
}

func (s *Server) serveEvacuation(verb string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := body(r, &struct{}{}); err != nil { // and from now on, net/http notices a client that has gone
			refuse(w, http.StatusBadRequest, err.Error())
			return
		}
		long(s, w, r, api.AuditEntry{What: "host " + verb}, makeJobAnswer, func(ctx context.Context, tell func(hostapi.JobStep)) (*string, error) {
			return s.runCommand(ctx, tell, "host", verb, fmt.Sprint("--json=", r.URL.Query().Get("json") == "true"))
		})
	}
}

// startBackup requests a backup in backup.to.
func (s *Server) startBackup(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	if node, ok := s.node.(interface{ HasBackupDirectory() bool }); !ok || !node.HasBackupDirectory() {
		refuse(w, http.StatusConflict, "backups have no directory yet: run colod set backup.to=DIRECTORY")
		return
	}
	if os.Geteuid() != 0 && filepath.Clean(s.cfg.RunDir) != "/run/colod" {
		refuse(w, http.StatusConflict, "colod-backup-wanted.path sees requests only with run_dir /run/colod: run colod backup instead")
		return
	}
	e := api.AuditEntry{Pair: d.Name(), What: "request backup", Who: caller(r)}
	long(s, w, r, e, makeJobAnswer, func(ctx context.Context, tell func(hostapi.JobStep)) (*string, error) {
		err := os.WriteFile(filepath.Join(s.cfg.RunDir, hostapi.BackupWanted+d.Name()), nil, 0o600)
		if err == nil && os.Geteuid() == 0 { // not under its systemd unit
			return s.runCommand(ctx, tell, "backup", "--nightly", "--wanted", s.cfg.RunDir, "--config", s.cfg.File)
		}
		return new("The backup is requested, and the events will show its result."), err
	})
}

// exportReport answers with the page of colod report export. Anybody who may read can ask, so one is made at a time.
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

// runCommand runs a command of colod against this daemon, so that there is one way to do each thing.
// The end of ctx is its Ctrl-C.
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
	_ = priority.Set(cmd.Process.Pid, 0) // it has inherited the daemon's precedence over the VMs
	for lines := bufio.NewScanner(steps); lines.Scan(); {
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
