package server

import (
	"context"
	"net/http"

	"colod/coordinator/api"
	"colod/coordinator/driver"
)

// adopt answers colod adopt, which puts a running QEMU that colod did not start under colod's
// control.
func (s *Server) adopt(w http.ResponseWriter, r *http.Request) {
	var req api.AdoptRequest
	s.onVM(w, r, &req, func(ctx context.Context, d *driver.Driver) (any, error) {
		if err := s.checkAskedHere(r, "adopt"); err != nil {
			return nil, err
		}
		if req.Check || req.Arguments {
			return d.Custody.Adopt(ctx, req) // changes nothing, so it is not audited
		}
		var a *api.AdoptAnswer
		e := api.AuditEntry{Pair: d.Name(), What: "adopt", Who: caller(r), Args: map[string]any{"monitor": req.Monitor}}
		err := s.audited(e, func(e *api.AuditEntry) (err error) {
			switch a, err = d.Custody.Adopt(ctx, req); {
			case err != nil:
			case a.Adopted:
				e.Args["pid"] = a.PID
			default:
				e.Outcome, e.Error = "failed", "the VM does not match its configuration"
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		if st, ok := s.daemon.VMStatus(d.Name()); ok && a.Adopted {
			a.Status = &st
		}
		return a, nil
	})
}

// release answers colod release, the opposite of adopt: the VM keeps running without colod.
func (s *Server) release(w http.ResponseWriter, r *http.Request) {
	var req api.ReleaseRequest
	s.onVM(w, r, &req, func(ctx context.Context, d *driver.Driver) (any, error) {
		e := api.AuditEntry{Pair: d.Name(), What: "release", Who: caller(r), Args: map[string]any{"force": req.Force}}
		if err := s.audited(e, func(*api.AuditEntry) error { return d.Custody.Release(ctx, req) }); err != nil {
			return nil, err
		}
		st, _ := s.daemon.VMStatus(d.Name())
		return st, nil
	})
}
