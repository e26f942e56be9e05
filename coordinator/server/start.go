package server

import (
	"cmp"
	"context"
	"errors"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/pair"
)

// Pending settings are changes, as from colod set, that wait for the VM's next start. Applying them
// may replace the VM's driver, so the code here asks the roster for the driver again.

// startVM starts a VM with its pending settings. If that start fails, it tries the last settings
// that worked.
func (s *Server) startVM(ctx context.Context, d *driver.Driver, a pair.Ask, req *api.OpRequest, who api.AuditWho) error {
	start := func() (wasAttempted bool, err error) {
		if err := s.roster.PrepareStart(ctx, d.Name(), who.Name); err != nil {
			return false, err
		}
		d = cmp.Or(s.roster.Driver(d.Name()), d)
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
	if err != nil && ctx.Err() == nil {
		if d = s.roster.RecoverStart(ctx, d); d != nil {
			return s.carryOut(ctx, d, a, req, who)
		}
	}
	return err
}
