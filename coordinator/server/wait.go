package server

import (
	"context"
	"net/http"
	"slices"
	"time"

	"colod/coordinator/driver"
	"colod/coordinator/pair/restart"
	"colod/coordinator/site/hostapi"
	"colod/internal/util/bounded"
)

// A command asks here whether a VM is busy, and waits until it is not, instead of being refused. If
// several commands wait, they are told to begin one at a time.

// beginWithin is the time that a command gets to make the VM busy, before the next waiting command
// is told to begin.
const beginWithin = 2 * time.Second

// serveWait tells a command whether it has to wait. If the VM is not busy here, the primary's host
// decides. The answer is only advice, because each operation still makes its own checks. So the
// command may begin if the primary's host cannot be asked.
func (s *Server) serveWait(w http.ResponseWriter, r *http.Request) {
	var q hostapi.WaitRequest
	s.onVM(w, r, &q, func(ctx context.Context, d *driver.Driver) (any, error) {
		if from, isFromHost := r.Context().Value(fromHost{}).(string); isFromHost && !d.HasPart(from) {
			return hostapi.WaitAnswer{}, nil
		}
		a, o := hostapi.WaitAnswer{Busy: s.explainBusy(d, q.For)}, s.findOperations(d.Name())
		switch primary, lastLetGo, now := d.LastRecord().Primary, o.letGo.Load(), time.Now(); {
		// The VM is busy here, so the command waits. Done means that no command follows.
		case a.Busy != "" && !q.Done:
		case primary != s.cfg.Node && !isFromHost(r):
			_, _ = s.askHost(ctx, primary, r.URL.RequestURI(), q, &a)
		// The next waiting command need not wait for beginWithin.
		case q.Done:
			o.letGo.Store(nil)
		// Another command was told to begin a moment ago, or at this very moment. Otherwise the
		// swap has noted that this command is told to.
		case lastLetGo != nil && now.Sub(*lastLetGo) < beginWithin, !o.letGo.CompareAndSwap(lastLetGo, &now):
			a.Busy = "another command has just begun"
		}
		return a, nil
	})
}

// explainBusy returns why the VM is busy on this host, or "". obstacles are the kinds of work that
// the command has to wait for. A change of roles or of settings always counts.
func (s *Server) explainBusy(d *driver.Driver, obstacles []string) string {
	waitsFor := func(what string) bool { return slices.Contains(obstacles, what) }
	changesRoles, isCopying := d.FindWork()
	st, known := d.Status()
	o, p := s.findOperations(d.Name()), d.ReadWish()
	switch {
	case !known:
		return "its settings are being changed"
	case waitsFor(hostapi.Operation) && (o.attempt.Load().isRunning() || isRestarting(p)):
		return "it is being restarted"
	// An operation holds the VM's turn (turn.go). A restart whose start keeps failing does not
	// count, because the command may fix the cause.
	case waitsFor(hostapi.Operation) && len(o.turn) > 0 && (p.Failure == "" || p.Phase != restart.Due):
		return "another operation is under way"
	case changesRoles:
		return "its hosts are changing roles"
	case waitsFor(hostapi.Copy) && isCopying:
		return hostapi.Copying
	case waitsFor(hostapi.Backup) && st.Backup != nil:
		return "a backup is under way"
	case waitsFor(hostapi.Verify) && st.Disks != nil && st.Disks.Verifying != nil && !st.Disks.Verifying.Background:
		return "its disks are being compared"
	}
	return ""
}

// awaitRoles waits until this host has caught up with a change of the VM's roles, for at most
// beginWithin.
func (s *Server) awaitRoles(ctx context.Context, vm string) {
	_ = bounded.PollFor(ctx, beginWithin, 10*time.Millisecond, func() (bool, error) {
		d := s.roster.Driver(vm)
		return d == nil || s.explainBusy(d, nil) == "", nil
	})
}
