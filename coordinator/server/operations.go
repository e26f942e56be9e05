package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/pair"
)

// This file has the handlers for the status, for the operations of a VM's pair machine (pair.Ops,
// such as start and failover), and for operations on the whole host. It also has onVM and
// audited, on which the handlers of other files build.

func (s *Server) status(w http.ResponseWriter, _ *http.Request) {
	reply(w, http.StatusOK, s.judgeStatus(s.daemon.Status()))
}

// vmStatus answers with the status of one VM.
func (s *Server) vmStatus(w http.ResponseWriter, r *http.Request) {
	st, ok := s.daemon.VMStatus(r.PathValue("name"))
	if !ok {
		s.noVM(w, r)
		return
	}
	one := api.NodeStatus{Node: s.cfg.Node, Pairs: []api.PairStatus{st}, Supervision: s.sup.Status()}
	reply(w, http.StatusOK, s.judgeStatus(one).Pairs[0])
}

// maxWhy is the most bytes of the reason that an operator gives for a request.
const maxWhy = 500

// makeAsk checks a request, and converts it into an event for the pair machine.
func makeAsk(q *api.OpRequest, op pair.Op, cfg *config.Pair, who api.AuditWho) (pair.Ask, error) {
	a := pair.Ask{Op: op, Grace: cfg.VM.Grace.D(), Target: q.Target, On: q.On, Force: q.Force, Why: q.Why}
	a.Orderly = q.Grace == "" // only a request that names a time allows a kill
	if q.Grace != "" {
		g, err := config.ParseDuration(q.Grace)
		if err != nil || g < 0 || g.D() > time.Hour {
			return a, fmt.Errorf("grace %q is not a duration from 0s to 1h", q.Grace)
		}
		a.Grace = g.D()
	}
	if err := a.Role.UnmarshalText([]byte(q.Role)); q.Role != "" && (err != nil || a.Role == pair.NoRole) {
		return a, fmt.Errorf(`role %q is neither "speaker" nor "secondary"`, q.Role)
	}
	switch {
	case op == pair.OpMigrate && !config.ValidNodeName(q.Target):
		return a, fmt.Errorf("target %q is not the name of a host", q.Target)
	case len(q.Why) > maxWhy:
		return a, fmt.Errorf("why has %d bytes, at most %d allowed", len(q.Why), maxWhy)
	}
	if op == pair.OpMaintenance && a.On && a.Why == "" {
		a.Why = "by " + who.Name
	}
	return a, nil
}

// opArgs returns the request's arguments for its entry in the audit log.
func opArgs(q *api.OpRequest) map[string]any {
	m := map[string]any{}
	for k, v := range map[string]string{"grace": q.Grace, "target": q.Target, "role": q.Role, "why": q.Why} {
		if v != "" {
			m[k] = v
		}
	}
	if q.On {
		m["on"] = true
	}
	return m
}

// badRequest marks an error in the request itself, which a retry would not fix. onVM answers it
// with 400, and other errors with 409.
type badRequest struct{ error }

// onVM answers a request about one VM. It reads the body into req, and calls do with the VM's
// driver. The context ends with the request, or when the server stops. The result of do is the
// response.
func (s *Server) onVM(w http.ResponseWriter, r *http.Request, req any, do func(context.Context, *driver.Driver) (any, error)) {
	d := s.roster.Driver(r.PathValue("name"))
	if d == nil {
		s.noVM(w, r)
		return
	}
	if err := body(r, req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	answer, err := do(ctx, d)
	var bad badRequest
	switch {
	case errors.As(err, &bad):
		refuse(w, http.StatusBadRequest, err.Error())
	case err != nil:
		refuse(w, http.StatusConflict, err.Error())
	default:
		reply(w, http.StatusOK, answer)
	}
}

// audited calls do, and then writes e into the audit log, with the outcome and the duration. do may
// add to the entry.
func (s *Server) audited(e api.AuditEntry, do func(*api.AuditEntry) error) error {
	e.Outcome = "done"
	began := time.Now()
	err := do(&e)
	s.writeAudit(e, began, err)
	return err
}

func (s *Server) writeAudit(e api.AuditEntry, began time.Time, err error) {
	e.TookMS = time.Since(began).Milliseconds()
	if err != nil {
		e.Outcome, e.Error = "failed", err.Error()
	}
	s.audit.Write(e)
}

// ask answers a request for an operation of the pair machine, with the VM's status afterwards.
func (s *Server) ask(w http.ResponseWriter, r *http.Request, op pair.Op) {
	if host := s.findHostFor(r, op); host != "" {
		s.relay(w, r, host)
		return
	}
	var req api.OpRequest
	s.onVM(w, r, &req, func(ctx context.Context, d *driver.Driver) (any, error) {
		who := caller(r)
		a, err := makeAsk(&req, op, d.Config(), who)
		if err != nil {
			return nil, badRequest{err}
		}
		if op == pair.OpForce || op == pair.OpStart && a.Force {
			if err := s.checkAskedHere(r, "--force"); err != nil {
				return nil, err
			}
		}
		carry := s.carryOut
		if op == pair.OpStart {
			carry = s.startVM
		}
		if err := carry(ctx, d, a, &req, who); err != nil {
			return nil, err
		}
		if op == pair.OpStart {
			// Another host may have started the VM, and this host may not have read the new
			// ownership record yet.
			s.awaitRoles(ctx, d.Name())
		}
		st, _ := s.daemon.VMStatus(d.Name())
		return st, nil
	})
}

// carryOut has the driver carry out an operation, and writes the outcome into the audit log.
func (s *Server) carryOut(ctx context.Context, d *driver.Driver, a pair.Ask, req *api.OpRequest, who api.AuditWho) error {
	e := api.AuditEntry{Pair: d.Name(), What: string(a.Op), Who: who, Args: opArgs(req)}
	if a.Op == pair.OpForce {
		// A forced operation risks data, so it is logged beforehand, in case colod dies during it.
		begun := e
		begun.Outcome = "begun"
		s.audit.Write(begun)
	}
	return s.audited(e, func(*api.AuditEntry) error { return d.Ask(ctx, a) })
}

// maintenance begins or ends the maintenance of all VMs of this host.
func (s *Server) maintenance(w http.ResponseWriter, r *http.Request) {
	var req api.OpRequest
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	who, all := caller(r), s.roster.Drivers()
	asks := make([]pair.Ask, len(all))
	for i, d := range all {
		var err error
		if asks[i], err = makeAsk(&req, pair.OpMaintenance, d.Config(), who); err != nil {
			refuse(w, http.StatusBadRequest, err.Error())
			return
		}
	}
	failed := make([]string, len(all)) // one VM's failure does not stop the others
	var wg sync.WaitGroup
	for i, d := range all {
		wg.Go(func() {
			if err := s.carryOut(r.Context(), d, asks[i], &req, who); err != nil {
				failed[i] = fmt.Sprintf("VM %s: %v", d.Name(), err)
			}
		})
	}
	wg.Wait()
	if failed = slices.DeleteFunc(failed, func(s string) bool { return s == "" }); len(failed) > 0 {
		refuse(w, http.StatusConflict, strings.Join(failed, "; "))
		return
	}
	reply(w, http.StatusOK, s.daemon.Status())
}

func (s *Server) cluster(w http.ResponseWriter, r *http.Request) {
	reply(w, http.StatusOK, s.daemon.Cluster(r.Context()))
}

// forgetHost deletes a host that no longer runs from the witness's registry of hosts.
func (s *Server) forgetHost(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	reg := s.registry
	switch {
	case reg == nil:
		refuse(w, http.StatusConflict, "the witness of this host has no registry; only etcd has one")
		return
	case name == s.cfg.Node || s.peers.Connected(name):
		refuse(w, http.StatusConflict, fmt.Sprintf("host %q runs; stop colod there first, or it is registered again", name))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.Arbiter.Limit())
	defer cancel()
	e := api.AuditEntry{What: "forget node", Who: caller(r), Args: map[string]any{"node": name}}
	if err := s.audited(e, func(*api.AuditEntry) error { return reg.ForgetHost(ctx, name) }); err != nil {
		refuse(w, http.StatusBadGateway, err.Error())
		return
	}
	reply(w, http.StatusOK, s.daemon.Cluster(r.Context()))
}

// testNotify sends a test notification. It answers when each receiver has answered or timed out.
func (s *Server) testNotify(w http.ResponseWriter, r *http.Request) {
	var a api.NotifyAnswer
	err := s.audited(api.AuditEntry{What: "notify test", Who: caller(r)}, func(*api.AuditEntry) (err error) {
		a.Tried, err = s.daemon.TestNotify(r.Context())
		return err
	})
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, a)
}

func (s *Server) reload(w http.ResponseWriter, r *http.Request) {
	var a api.ReloadAnswer
	err := s.audited(api.AuditEntry{What: "reload", Who: caller(r)}, func(e *api.AuditEntry) (err error) {
		a, err = s.roster.Reload(e.Who.Name)
		s.timeline.RecordReload(a.Changes)
		e.Args = map[string]any{"changes": a.Changes}
		return err
	})
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, a)
}

// maxAudit is the most entries of the audit log in one response.
const maxAudit = 10000

func (s *Server) auditLog(w http.ResponseWriter, r *http.Request) {
	limit := 100
	if q := r.URL.Query().Get("limit"); q != "" {
		n, err := strconv.Atoi(q)
		if err != nil || n < 1 || n > maxAudit {
			refuse(w, http.StatusBadRequest, fmt.Sprintf("limit %q is not a number from 1 to %d", q, maxAudit))
			return
		}
		limit = n
	}
	entries, err := s.audit.Last(limit, r.URL.Query().Get("pair"))
	if err != nil {
		refuse(w, http.StatusInternalServerError, err.Error())
		return
	}
	reply(w, http.StatusOK, entries)
}

// stopHost stops this daemon. It answers first, because the API ends with the daemon.
func (s *Server) stopHost(w http.ResponseWriter, r *http.Request) {
	var req struct {
		WithVMs bool `json:"with_guests"`
	}
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	s.audit.Write(api.AuditEntry{What: "stop colod", Who: caller(r), Args: map[string]any{"with_guests": req.WithVMs}, Outcome: "begun"})
	reply(w, http.StatusAccepted, struct{}{})
	s.daemon.Stop(req.WithVMs)
}

// handOver prepares this host for its shutdown: its primaries move to other hosts, or their VMs are
// shut down. It answers when nothing is left that would end with the host.
func (s *Server) handOver(w http.ResponseWriter, r *http.Request) {
	var req api.HandoverRequest
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	within, err := config.ParseDuration(req.Within)
	if err != nil || within <= 0 || within.D() > time.Hour {
		refuse(w, http.StatusBadRequest, fmt.Sprintf("within %q is not a duration up to 1h", req.Within))
		return
	}
	e := api.AuditEntry{What: "handover", Who: caller(r), Args: map[string]any{"within": req.Within}}
	// The handover continues if the client goes away, because the host shuts down in any case.
	if err := s.audited(e, func(*api.AuditEntry) error { return s.daemon.HandOver(s.ctx, within.D()) }); err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, s.daemon.Status())
}
