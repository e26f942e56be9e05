package agent

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// This file measures and corrects the VM's clock through the guest agent. The clock falls behind
// because it stops while the VM is paused, as in each checkpoint. setter.go has a faster way for
// frequent corrections.

// Lag is how far the VM's clock is behind this host's, and how exact that is: the true value
// differs from lag by at most within.
func (c *Client) Lag(ctx context.Context) (lag, within time.Duration, err error) {
	var ns int64
	var asked time.Time
	if err := c.run(ctx, command{name: "guest-get-time", sent: &asked, result: &ns}); err != nil {
		return 0, 0, err
	}
	took := time.Since(asked)
	return asked.Round(0).Add(took / 2).Sub(time.Unix(0, ns)), took / 2, nil
}

// advance is a program in the VM that sets the clock forward.
type advance struct {
	pid  int // 0: the agent has not reported it
	sent time.Time
}

// startLimit is how long a VM may take to run a program whose start the agent has not confirmed.
const startLimit = time.Minute

func (c *Client) setLate(a *advance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.late = a
}

// Advance sets the VM's clock forward by the given time. However late the agent runs the command,
// the clock is not set back. VMs without GNU date refuse it, as [Error]. After any other error the
// clock may still be advanced later: see [Client.Settled].
func (c *Client) Advance(ctx context.Context, by time.Duration) error {
	late := advance{sent: time.Now()}
	c.setLate(&late)
	p, err := c.start(ctx, "/bin/date", "-s", fmt.Sprintf("+%.6f seconds", by.Seconds()))
	if err != nil {
		if refused := (*Error)(nil); errors.As(err, &refused) {
			c.setLate(nil)
		}
		return err
	}
	c.setLate(&advance{pid: p.pid, sent: late.sent})
	ended, err := c.wait(ctx, p)
	if ended {
		c.setLate(nil)
	}
	return err
}

// Precede has the VM run its agent, and the programs that the agent starts, at a higher priority
// than other processes, until the agent is started the next time. In a busy VM a correction of the
// clock takes a third of the time then.
func (c *Client) Precede(ctx context.Context) error {
	// The kernel shares a processor between groups of processes first, where it makes such groups
	// (sched(7)), and then within each.
	p, err := c.start(ctx, "/bin/sh", "-c", "echo -19 >/proc/$PPID/autogroup; renice -n -19 -p $PPID")
	if err != nil {
		return err
	}
	_, err = c.wait(ctx, p)
	return err
}

// Settled reports whether no [Client.Advance] is still to take effect. Earlier measurements of the
// clock hold only then.
func (c *Client) Settled(ctx context.Context) (bool, error) {
	c.mu.Lock()
	late := c.late
	c.mu.Unlock()
	if late == nil {
		return true, nil
	}
	if late.pid == 0 {
		if time.Since(late.sent) < startLimit {
			return false, nil
		}
	} else {
		e, err := c.exited(ctx, late.pid)
		refused := (*Error)(nil)
		switch {
		case errors.As(err, &refused) && refused.Class != notNow: // an agent that was restarted does not know the program
		case err != nil:
			return false, err
		case !e.Exited:
			return false, nil
		}
	}
	c.setLate(nil)
	return true, nil
}

// SetTime sets the VM's clock to this host's present time. An agent that runs the command late sets
// the clock back, if the clock lagged by less than that delay. The VM's hardware clock is set too,
// for which the VM needs the program hwclock. The agent answers when that is done, up to a second
// later.
func (c *Client) SetTime(ctx context.Context) error {
	return c.run(ctx, command{name: "guest-set-time", args: func() any {
		return map[string]int64{"time": time.Now().UnixNano()}
	}})
}
