package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/health/timeline"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/site/hostapi"
)

// A drained host is being emptied for maintenance, and takes no copy of a VM. This file reads and
// sets that state. The command colod host drain moves the VMs. A host's "share" is its own part of
// the site's overview (overview.go).

// draining keeps the stored state and the VMs' pair machines consistent when two requests come at
// once.
var draining sync.Mutex

func (s *Server) serveDrain(w http.ResponseWriter, _ *http.Request) {
	state, err := statedir.ReadDrain(s.cfg.StateDir)
	if err != nil {
		s.log.Error().Err(err).Msg("this host counts as not drained")
	}
	reply(w, http.StatusOK, state)
}

// changeDrain marks this host as drained, or resumes it. It stores the state before it informs the
// drivers, so that a driver that starts later finds it. The secondaries here end only once no
// primary runs here. So a drain that fails before that has not ended them.
func (s *Server) changeDrain(w http.ResponseWriter, r *http.Request) {
	var state hostapi.DrainState
	if err := body(r, &state); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	draining.Lock()
	defer draining.Unlock()
	e := api.AuditEntry{What: string(pair.OpDrain), Who: caller(r), Args: map[string]any{"drained": state.Drained}}
	err := s.audited(e, func(*api.AuditEntry) error {
		if state.Drained {
			if err := s.checkDrain(r.Context()); err != nil {
				return err
			}
		}
		if was, _ := statedir.ReadDrain(s.cfg.StateDir); was.Drained != state.Drained {
			s.recordFact(timeline.Fact{Kind: map[bool]timeline.Kind{true: timeline.HostDrained, false: timeline.HostResumed}[state.Drained]})
		}
		if state = statedir.SetDrain(s.cfg.StateDir, state); state.Unsaved != "" {
			s.log.Warn().Bool("drained", state.Drained).Str("error", state.Unsaved).Msg("this will not survive a restart of colod")
		}
		drivers := s.roster.Drivers()
		// A driver whose status is not known counts as running a primary.
		runsVM := slices.ContainsFunc(drivers, func(d *driver.Driver) bool {
			st, known := d.Status()
			return !known || st.Role == pair.Primary.String()
		})
		var errs []error
		for _, d := range drivers {
			// Force lets the pair machine end its secondary here.
			if err := d.Ask(r.Context(), pair.Ask{Op: pair.OpDrain, On: state.Drained, Force: !runsVM}); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", d.Name(), err))
			}
		}
		return errors.Join(errs...)
	})
	if err != nil {
		refuse(w, http.StatusConflict, err.Error())
		return
	}
	reply(w, http.StatusOK, state)
}

// checkDrain refuses a drain if the witness cannot be used, because each VM here needs it to
// continue on one host. This host asks the witness now. The VMs' other hosts report the result of
// their last request to it.
func (s *Server) checkDrain(ctx context.Context) error {
	const text = "host %s cannot use the witness, which a VM needs to continue on one host: %v"
	others := map[string]bool{}
	for _, p := range s.daemon.Status().Pairs {
		if p.Role != pair.NoRole.String() {
			others[p.Peer.Node] = true
		}
	}
	if len(others) > 0 {
		if err := s.daemon.CheckWitness(ctx); err != nil {
			return fmt.Errorf(text, s.cfg.Node, err)
		}
	}
	for host := range others {
		for _, p := range s.fetchShare(ctx, host).Hosts[0].Supervision {
			if p.Part == supervise.PartWitness && p.State == string(supervise.Failed) {
				return fmt.Errorf(text, host, p.Reason)
			}
		}
	}
	return nil
}
