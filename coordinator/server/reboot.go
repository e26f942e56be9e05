package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/pair"
)

// The power button is pressed again and again, because a VM that is still booting does not notice it.
const (
	firstPressRepeat = 2 * time.Second
	lastPressRepeat  = 15 * time.Second
)

// shutDownForReboot ends a VM without ever killing it, and waits until its end is recorded.
func (s *Server) shutDownForReboot(d *driver.Driver, stop pair.Ask, who api.AuditWho) error {
	e := api.AuditEntry{Pair: d.Name(), What: string(stop.Op), Who: who, Args: map[string]any{"orderly": true}}
	return s.audited(e, func(*api.AuditEntry) error {
		if err := shutDownOrderly(s.ctx, d, stop.Grace); err != nil {
			return err
		}
		return d.Ask(s.ctx, stop)
	})
}

// shutDownOrderly asks a VM to shut down, and waits for that for at most grace. To the state machine
// this is a shutdown inside the VM, so nothing kills a VM that ignores it, and its protection stays.
func shutDownOrderly(ctx context.Context, d *driver.Driver, grace time.Duration) error {
	switch st, _ := d.Status(); {
	case st.State == pair.Stopped.String():
		return fmt.Errorf("the VM is off; colod start %s starts it", d.Name())
	case st.Paused:
		return fmt.Errorf("the VM is paused; run colod resume %s first", d.Name())
	case st.Halted != "":
		return fmt.Errorf("%s, so it cannot shut down; colod reset %s resets it", st.Halted, d.Name())
	case st.Role != pair.Speaker.String() || d.VM() == nil:
		return fmt.Errorf("the VM does not run: %s", st.Reason)
	}
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	var nextPress time.Time
	for repeat := firstPressRepeat; ; {
		st, _ := d.Status()
		switch vm := d.VM(); {
		case st.State == pair.Stopped.String():
			return nil
		case st.Speaker != st.Node && st.Speaker != "":
			return fmt.Errorf("the VM has moved to host %s meanwhile. If it shuts down there, run colod start %s", st.Speaker, d.Name())
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return fmt.Errorf("the VM has not shut down within %s, and was not powered off. If it shuts down later, run colod start %s. "+
				"--grace gives it more time, and colod reset %[2]s resets it", grace, d.Name())
		case ctx.Err() != nil:
			return fmt.Errorf("colod is being stopped. If the VM shuts down, run colod start %s", d.Name())
		case vm != nil && time.Now().After(nextPress):
			nextPress, repeat = time.Now().Add(repeat), min(2*repeat, lastPressRepeat)
			// Either way may fail or be ignored. Only the VM's state shows whether one has worked.
			_ = vm.SystemPowerdown(ctx)
			if agent := d.Agent(); agent != nil {
				go func() { _ = agent.Shutdown(ctx, "powerdown") }()
			}
		}
		time.Sleep(lookEvery)
	}
}
