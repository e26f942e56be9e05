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
	"colod/coordinator/internal/restart"
)

// Operations that change a VM's disks or settings, or restart it, take turns. The turn is kept on the
// primary's host, and another host holds it by an open request. A shutdown takes no turn, because it
// overrides the others. Nor does a move, because a host must be able to get rid of its VMs.

// keepsTurns is what a node answers that keeps turns, and completes restarts.
const keepsTurns = "turns"

// headerTurn tells the primary's host that the host which passes a request on holds the turn.
const headerTurn = "Colod-Turn"

// operations is what the server keeps for one VM. It outlasts the VM's drivers.
type operations struct {
	turn    chan struct{} // full while an operation is under way
	asker   atomic.Pointer[api.AuditWho]
	attempt atomic.Pointer[startAttempt] // the last one
	letGo   atomic.Pointer[time.Time]    // when a waiting command was last told to begin
}

func (s *Server) findOperations(name string) *operations {
	o, _ := s.operations.LoadOrStore(name, &operations{turn: make(chan struct{}, 1)})
	return o.(*operations)
}

// inTurn makes a request about a VM wait for the VM's earlier operations.
func (s *Server) inTurn(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var change api.SiteChange
		// Only at the end of the body does net/http notice a client that has given up waiting.
		if r.ContentLength > 0 && r.ContentLength <= api.MaxBody {
			text, _ := io.ReadAll(r.Body) // next refuses what is cut off
			r.Body = io.NopCloser(bytes.NewReader(text))
			_ = json.Unmarshal(text, &change)
		}
		name := cmp.Or(r.PathValue("name"), change.Pair)
		if passed := r.Context().Value(fromNode{}) != nil; (!passed || r.Header.Get(headerTurn) == "") && !change.Remove && s.node.Driver(name) != nil {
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

// takeTurn returns with the VM's turn, or when ctx ends.
func (s *Server) takeTurn(ctx context.Context, name string) (release func()) {
	findPrimary := func() (d *driver.Driver, host string) {
		if d = s.node.Driver(name); d != nil {
			host = d.LastRecord().Speaker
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

// takeLocalTurn also waits for a restart that no request waits for, unless that has got stuck.
func (s *Server) takeLocalTurn(ctx context.Context, name string) (release func()) {
	o := s.findOperations(name)
	for isTaken := false; !isTaken; {
		select {
		case o.turn <- struct{}{}:
			isTaken = true
		case <-ctx.Done():
			return func() {}
		case <-time.After(lookEvery):
			if d := s.node.Driver(name); d != nil {
				if p := driver.ReadWish(d); p.Failure != "" && p.Phase == restart.Due { // this request may be the cure
					return func() {}
				}
			}
		}
	}
	for ; ctx.Err() == nil; time.Sleep(lookEvery) {
		busy := o.attempt.Load().isRunning()
		if d := s.node.Driver(name); d != nil && !busy {
			busy = isRestarting(driver.ReadWish(d))
		}
		if !busy {
			break
		}
	}
	return func() { <-o.turn }
}

func isRestarting(p restart.Progress) bool {
	return p.Failure == "" && p.Phase != restart.Unknown && (p.Phase == restart.Ending || p.Phase == restart.Due || p.Starting || p.RollsBack)
}

// takeRemoteTurn does not wait for a host that is lost, or has an earlier release.
func (s *Server) takeRemoteTurn(ctx context.Context, d *driver.Driver, host string) (release func()) {
	ctx, cancel := context.WithCancel(ctx)
	waiting, stopWatch := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		if s.whileConnected(waiting, host, func() bool { return d.LastRecord().Speaker == host }); waiting.Err() == nil {
			cancel()
		}
	})
	defer watch.Wait()
	defer stopWatch()
	if r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod/v1/pairs/"+d.Name()+"/turn", nil); err == nil {
		if answer, err := s.toNode(host).RoundTrip(r); err == nil {
			return func() { cancel(); answer.Body.Close() }
		}
	}
	return cancel
}

// lendTurn gives another host the turn until its request ends, or that host is lost.
func (s *Server) lendTurn(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	from, _ := r.Context().Value(fromNode{}).(string)
	if !d.HasPart(from) {
		refuse(w, http.StatusForbidden, "host "+from+" is not a host of VM "+d.Name())
		return
	}
	defer s.takeLocalTurn(r.Context(), d.Name())()
	for _ = http.NewResponseController(w).Flush(); r.Context().Err() == nil && s.node.Connected(from); {
		time.Sleep(lookEvery / 5)
	}
}
