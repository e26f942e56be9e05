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

func (s *Server) status(w http.ResponseWriter, _ *http.Request) {
	reply(w, http.StatusOK, s.judgeStatus(s.node.Status()))
}

func (s *Server) pair(w http.ResponseWriter, r *http.Request) {
	st, ok := s.node.PairStatus(r.PathValue("name"))
	if !ok {
		s.noPair(w, r)
		return
	}
	one := api.NodeStatus{Node: s.cfg.Node, Pairs: []api.PairStatus{st}, Supervision: s.sup.Status()}
	reply(w, http.StatusOK, s.judgeStatus(one).Pairs[0])
}

// maxWhy bounds an operator's sentence.
const maxWhy = 500

// makeAsk checks a request and makes the machine's event of it.
func makeAsk(q *api.OpRequest, op pair.Op, cfg *config.Pair, who api.AuditWho) (pair.Ask, error) {
	a := pair.Ask{Op: op, Grace: cfg.VM.Grace.D(), Target: q.Target, On: q.On, Force: q.Force, Why: q.Why}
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

// opArgs are what an audit entry tells of the request.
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

// badRequest is an error of the request itself, not of the moment.
type badRequest struct{ error }

// onPair answers a request about one pair: it reads the body into req and gives do the pair and a context that ends with the
// request and with the API. What do returns is the answer.
func (s *Server) onPair(w http.ResponseWriter, r *http.Request, req any, do func(context.Context, *driver.Driver) (any, error)) {
	d := s.node.Driver(r.PathValue("name"))
	if d == nil {
		s.noPair(w, r)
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

// audited does what the entry tells and writes into the audit log what came of it. do may add to the entry.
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

func (s *Server) ask(w http.ResponseWriter, r *http.Request, op pair.Op) {
	if host := s.findHostFor(r, op); host != "" {
		s.relay(w, r, host)
		return
	}
	var req api.OpRequest
	s.onPair(w, r, &req, func(ctx context.Context, d *driver.Driver) (any, error) {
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
		carry := s.carry
		if op == pair.OpStart {
			carry = s.startVM
		}
		if err := carry(ctx, d, a, &req, who); err != nil {
			return nil, err
		}
		if op == pair.OpStart {
			s.awaitRoles(ctx, d.Name()) // another host may have started it, and this one has yet to read that
		}
		st, _ := s.node.PairStatus(d.Name())
		return st, nil
	})
}

// carry asks the driver and writes what came of it into the audit log.
func (s *Server) carry(ctx context.Context, d *driver.Driver, a pair.Ask, req *api.OpRequest, who api.AuditWho) error {
	e := api.AuditEntry{Pair: d.Name(), What: string(a.Op), Who: who, Args: opArgs(req)}
	if a.Op == pair.OpForce {
		begun := e // what is risked must be on record whatever becomes of this colod
		begun.Outcome = "begun"
		s.audit.Write(begun)
	}
	return s.audited(e, func(*api.AuditEntry) error { return d.Ask(ctx, a) })
}

// maintenance asks all pairs of the node.
func (s *Server) maintenance(w http.ResponseWriter, r *http.Request) {
	var req api.OpRequest
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	who, all := caller(r), s.node.Drivers()
	asks := make([]pair.Ask, len(all))
	for i, d := range all {
		var err error
		if asks[i], err = makeAsk(&req, pair.OpMaintenance, d.Config(), who); err != nil {
			refuse(w, http.StatusBadRequest, err.Error())
			return
		}
	}
	failed := make([]string, len(all)) // each pair answers for itself
	var wg sync.WaitGroup
	for i, d := range all {
		wg.Go(func() {
			if err := s.carry(r.Context(), d, asks[i], &req, who); err != nil {
				failed[i] = fmt.Sprintf("VM %s: %v", d.Name(), err)
			}
		})
	}
	wg.Wait()
	if failed = slices.DeleteFunc(failed, func(s string) bool { return s == "" }); len(failed) > 0 {
		refuse(w, http.StatusConflict, strings.Join(failed, "; "))
		return
	}
	reply(w, http.StatusOK, s.node.Status())
}

func (s *Server) cluster(w http.ResponseWriter, r *http.Request) {
	reply(w, http.StatusOK, s.node.Cluster(r.Context()))
}

func (s *Server) forgetNode(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	reg := s.node.Registry()
	switch {
	case reg == nil:
		refuse(w, http.StatusConflict, "the witness of this host has no registry; only etcd has one")
		return
	case name == s.cfg.Node || s.node.Connected(name):
		refuse(w, http.StatusConflict, fmt.Sprintf("host %q runs; stop colod there first, or it is registered again", name))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.cfg.Arbiter.Limit())
	defer cancel()
	e := api.AuditEntry{What: "forget node", Who: caller(r), Args: map[string]any{"node": name}}
	if err := s.audited(e, func(*api.AuditEntry) error { return reg.ForgetNode(ctx, name) }); err != nil {
		refuse(w, http.StatusBadGateway, err.Error())
		return
	}
	reply(w, http.StatusOK, s.node.Cluster(r.Context()))
}

// testNotify answers when all receivers have, or did not in time.
func (s *Server) testNotify(w http.ResponseWriter, r *http.Request) {
	var a api.NotifyAnswer
	err := s.audited(api.AuditEntry{What: "notify test", Who: caller(r)}, func(*api.AuditEntry) (err error) {
		a.Tried, err = s.node.TestNotify(r.Context())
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
		a, err = s.node.Reload(e.Who.Name)
		e.Args = map[string]any{"changes": a.Changes}
		return err
	})
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, a)
}

// maxAudit bounds the entries of one answer.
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

func (s *Server) stopNode(w http.ResponseWriter, r *http.Request) {
	var req struct {
		WithGuests bool `json:"with_guests"`
	}
	if err := body(r, &req); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	s.audit.Write(api.AuditEntry{What: "stop colod", Who: caller(r), Args: map[string]any{"with_guests": req.WithGuests}, Outcome: "begun"})
	reply(w, http.StatusAccepted, struct{}{})
	s.node.Stop(req.WithGuests)
}

// handOver answers when the node has nothing left that would end with its host.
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
	// It goes on when the one who asked has gone: the host ends all the same.
	if err := s.audited(e, func(*api.AuditEntry) error { return s.node.HandOver(s.ctx, within.D()) }); err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, s.node.Status())
}
