package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/pair/restart"
	"colod/internal/util/bounded"
)

// Operations that change a VM's disks or settings, or restart it, run one at a time. Each VM has a
// lock for that, called its turn, on the primary's host. Another host holds the turn by keeping a
// request to that host open.
//
// A shutdown takes no turn, because it overrides the other operations. Nor does a move to another
// host, because a host must always be able to get rid of its VMs.
//
// A restart is stored as a "wish" (package restart), and continues without its request.
// Driver.ReadWish returns its progress: in the phase Ending the VM is being shut down, and in Due
// this host is to start it.

// headerTurn tells the primary's host that the host which passes a request on holds the turn.
const headerTurn = "Colod-Turn"

// operations is what the server keeps for one VM. It outlasts the VM's drivers.
type operations struct {
	turn    chan struct{}                // full while an operation is under way
	asker   atomic.Pointer[api.AuditWho] // who waits for a restart, for the audit log
	attempt atomic.Pointer[startAttempt] // the latest start for a restart
	letGo   atomic.Pointer[time.Time]    // when a waiting command was last told to begin
}

// findOperations returns a VM's operations, and creates them on first use.
func (s *Server) findOperations(name string) *operations {
	o, _ := s.operations.LoadOrStore(name, &operations{turn: make(chan struct{}, 1)})
	return o.(*operations)
}

// inTurn returns a handler that waits for the VM's turn, and holds it while next runs. The VM is
// named in the path, or in the body of a change of the site. The removal of a VM takes no turn.
func (s *Server) inTurn(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var change api.SiteChange
		// Read the body now. Only after that does net/http notice a client that has given up
		// waiting.
		if r.ContentLength > 0 && r.ContentLength <= api.MaxBody {
			text, _ := io.ReadAll(r.Body) // next refuses an incomplete body
			r.Body = io.NopCloser(bytes.NewReader(text))
			_ = json.Unmarshal(text, &change)
		}
		name := cmp.Or(r.PathValue("name"), change.Pair)
		isHeldBySender := isFromHost(r) && r.Header.Get(headerTurn) != ""
		if !isHeldBySender && !change.Remove && s.roster.Driver(name) != nil {
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(s.ctx, cancel)()
			defer s.takeTurn(ctx, name)()
			if ctx.Err() != nil {
				refuse(w, http.StatusServiceUnavailable, "colod is being stopped, and nothing was done")
				return
			}
			r.Header.Set(headerTurn, "held")
		}
		next(w, r)
	}
}

// takeTurn waits until it has the VM's turn, or ctx ends. If the primary has moved meanwhile, it
// takes the turn on the new host instead.
func (s *Server) takeTurn(ctx context.Context, name string) (release func()) {
	findPrimary := func() (d *driver.Driver, host string) {
		if d = s.roster.Driver(name); d != nil {
			host = d.LastRecord().Primary
		}
		return d, cmp.Or(host, s.cfg.Node)
	}
	for {
		d, host := findPrimary()
		if host == s.cfg.Node {
			release = s.takeLocalTurn(ctx, name)
		} else {
			release = s.takeRemoteTurn(ctx, d, host)
		}
		if _, now := findPrimary(); now == host || ctx.Err() != nil {
			return release
		}
		release()
	}
}

// takeLocalTurn takes the turn of a VM whose primary is on this host. It then also waits for a
// restart that is under way although no request holds the turn for it. It does not wait for a
// restart whose start has failed.
func (s *Server) takeLocalTurn(ctx context.Context, name string) (release func()) {
	o := s.findOperations(name)
	for isTaken := false; !isTaken; {
		select {
		case o.turn <- struct{}{}:
			isTaken = true
		case <-ctx.Done():
			return func() {}
		case <-time.After(lookEvery):
			if d := s.roster.Driver(name); d != nil {
				// A restart that keeps failing may hold the turn. This request may fix the cause,
				// so it proceeds without the turn.
				if p := d.ReadWish(); p.Failure != "" && p.Phase == restart.Due {
					return func() {}
				}
			}
		}
	}
	_ = bounded.Poll(ctx, lookEvery, func() (bool, error) {
		busy := o.attempt.Load().isRunning()
		if d := s.roster.Driver(name); d != nil && !busy {
			busy = isRestarting(d.ReadWish())
		}
		return !busy, nil
	})
	return func() { <-o.turn }
}

// isRestarting reports whether a restart or a rollback is under way, and has not failed.
func isRestarting(p restart.Progress) bool {
	return p.Failure == "" && p.Phase != restart.Unknown && (p.Phase == restart.Ending || p.Phase == restart.Due || p.Starting || p.RollsBack)
}

// takeRemoteTurn borrows the turn from the primary's host (see lendTurn). It returns without the
// turn if that host is lost.
func (s *Server) takeRemoteTurn(ctx context.Context, d *driver.Driver, host string) (release func()) {
	ctx, cancel := context.WithCancel(ctx)
	waiting, stopWatch := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		// Give up the wait if the host is lost or the primary moves. Once the turn is granted, this
		// watch ends, and the request stays open until release.
		if s.whileConnected(waiting, host, lookEvery, func() bool { return d.LastRecord().Primary == host }); waiting.Err() == nil {
			cancel()
		}
	})
	defer watch.Wait()
	defer stopWatch()
	if r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod/v1/pairs/"+d.Name()+"/turn", nil); err == nil {
		if answer, err := s.peers.API(host).RoundTrip(r); err == nil {
			return func() { cancel(); answer.Body.Close() }
		}
	}
	return cancel
}

// lendTurn gives another host the VM's turn until that host's request ends, or the host is lost.
// Sending the response's header signals that it has the turn.
func (s *Server) lendTurn(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	from, _ := r.Context().Value(fromHost{}).(string)
	if !d.HasPart(from) {
		refuse(w, http.StatusForbidden, "host "+from+" is not a host of VM "+d.Name())
		return
	}
	defer s.takeLocalTurn(r.Context(), d.Name())()
	for _ = http.NewResponseController(w).Flush(); r.Context().Err() == nil && s.peers.Connected(from); {
		time.Sleep(lookEvery / 5)
	}
}
