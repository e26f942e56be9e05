package server

import (
	"cmp"
	"context"
	"errors"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/pair"
)

// guardedNode is the part of the daemon that checks a VM's pending settings before a restart, and
// undoes them after a failed start. It is apart from servedNode, because these are not among the
// exported methods of coordinator.Node.
type guardedNode interface {
	CheckRestart(ctx context.Context, pair string) error
	// IsNextCD reports whether path is a CD image that the VM gets at its next start.
	IsNextCD(pair, path string) bool
	// RecoverStart returns the driver with the last working settings that has replaced d, or nil.
	RecoverStart(ctx context.Context, d *driver.Driver) *driver.Driver
}

// checkRestart refuses to shut down a VM that would not start again with its pending settings.
func (s *Server) checkRestart(ctx context.Context, name string) error {
	if node, is := s.node.(guardedNode); is {
		return node.CheckRestart(ctx, name)
	}
	return nil
}

// startVM starts a VM with its pending settings. If that start fails, it tries the last settings
// that worked.
func (s *Server) startVM(ctx context.Context, d *driver.Driver, a pair.Ask, req *api.OpRequest, who api.AuditWho) error {
	start := func() (wasAttempted bool, err error) {
		if err := s.node.PrepareStart(ctx, d.Name(), who.Name); err != nil {
			return false, err
		}
		d = cmp.Or(s.node.Driver(d.Name()), d)
		return true, s.carryOut(ctx, d, a, req, who)
	}
	wasAttempted, err := start()
	if errors.Is(err, driver.ErrResultUnknown) {
		// The start was passed on to another host, and the new settings have replaced the driver
		// there too. So ask the new driver.
		wasAttempted, err = start()
	}
	if !wasAttempted {
		return err
	}
	if node, is := s.node.(guardedNode); is && err != nil && ctx.Err() == nil {
		if d = node.RecoverStart(ctx, d); d != nil {
			return s.carryOut(ctx, d, a, req, who)
		}
	}
	return err
}
