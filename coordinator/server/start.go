package server

import (
	"cmp"
	"context"
	"errors"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/pair"
)

// guardedNode is a node that tries a VM's settings before a restart, and undoes them after a failed
// start. These are not among the exported methods of a node.
type guardedNode interface {
	CheckRestart(ctx context.Context, pair string) error
	IsNextCD(pair, path string) bool
	// RecoverStart returns the driver with the last working settings that has replaced d, or nil.
	RecoverStart(ctx context.Context, d *driver.Driver) *driver.Driver
}

func (s *Server) checkRestart(ctx context.Context, name string) error {
	if node, is := s.node.(guardedNode); is {
		return node.CheckRestart(ctx, name)
	}
	return nil
}

// startVM starts a VM with its pending settings, or else with its last working ones.
func (s *Server) startVM(ctx context.Context, d *driver.Driver, a pair.Ask, req *api.OpRequest, who api.AuditWho) error {
	start := func() (carried bool, err error) {
		if err := s.node.PrepareStart(ctx, d.Name(), who.Name); err != nil {
			return false, err
		}
		d = cmp.Or(s.node.Driver(d.Name()), d)
		return true, s.carry(ctx, d, a, req, who)
	}
	carried, err := start()
	if errors.Is(err, driver.ErrResultUnknown) {
		// The settings have also replaced the driver of the host to which the start was passed on.
		carried, err = start()
	}
	if !carried {
		return err
	}
	if node, is := s.node.(guardedNode); is && err != nil && ctx.Err() == nil {
		if d = node.RecoverStart(ctx, d); d != nil {
			return s.carry(ctx, d, a, req, who)
		}
	}
	return err
}
