package agent

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Lag is how far the guest's clock is behind this host's, and how exact that is: the true value is
// within that much of it.
func (c *Client) Lag(ctx context.Context) (lag, within time.Duration, err error) {
	var ns int64
	var asked time.Time
	if err := c.run(ctx, command{name: "guest-get-time", sent: &asked, result: &ns}); err != nil {
		return 0, 0, err
	}
	took := time.Since(asked)
	return asked.Round(0).Add(took / 2).Sub(time.Unix(0, ns)), took / 2, nil
}

// advance is a program in the guest that sets the clock forward.
type advance struct {
	pid  int // 0: the agent has not told it
	sent time.Time
}

// startLimit is how long a guest may take to run a program of which the agent has told nothing.
const startLimit = time.Minute

func (c *Client) setLate(a *advance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.late = a
}

// Advance sets the guest's clock forward by that much. However late the agent takes it up, the
// clock is not set back. Guests without the program date of GNU refuse it, as [Error]. After any
// other error the clock may still be advanced later: see [Client.Settled].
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

// Precede has the guest run its agent, and the programs that the agent starts, before others, until
// the agent is started the next time. In a guest in constant use a correction of the clock takes a
// third of the time then.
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

// Settled reports whether no [Client.Advance] is still to take effect. What was measured of the
// clock before holds only then.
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
		case errors.As(err, &refused) && refused.Class != notNow: // an agent that was started since knows nothing of it
		case err != nil:
			return false, err
		case !e.Exited:
			return false, nil
		}
	}
	c.setLate(nil)
	return true, nil
}

// SetTime sets the guest's clock to what this host's is now. An agent that takes the command up
// late sets it back if it is less far behind. The guest's hardware clock is set too, for which the
// guest needs the program hwclock. The agent answers when that is done, up to a second later.
func (c *Client) SetTime(ctx context.Context) error {
	return c.run(ctx, command{name: "guest-set-time", args: func() any {
		return map[string]int64{"time": time.Now().UnixNano()}
	}})
}
