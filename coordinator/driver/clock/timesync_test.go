package clock

import (
	"crypto/rand"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// timeClient is an idle guest in lockstep. Its time service, if there is one, asks its server every
// minute, and as systemd-timesyncd does whenever the clock is set.
type timeClient struct {
	service   bool
	pause     time.Duration // of a checkpoint
	primary   *compare.Engine
	secondary *compare.Describer
	now       time.Duration
	lag       time.Duration
}

// asks has one copy of the VM ask for the time. No two questions are the same.
func (c *timeClient) asks(copied bool) {
	if !c.service {
		return
	}
	question := make([]byte, 48)
	_, _ = rand.Read(question[40:])
	question[0] = 4<<3 | 3
	f := &compare.Frame{Buf: frametest.UDP(frametest.Link{}, frametest.A("192.0.2.10:40000"), frametest.A("198.51.100.123:123"), question, false), KTime: int64(c.now)}
	frame.Parse(f.Buf, &f.P)
	if !copied {
		c.primary.Primary(int64(c.now), f)
		return
	}
	c.secondary.Secondary(int64(c.now), f)
	out := c.secondary.Out()
	for _, d := range out.FlowDefs {
		c.primary.FlowDef(d.ID, d.Key)
	}
	for i := range out.Descriptors {
		c.primary.Descriptor(int64(c.now), &out.Descriptors[i])
	}
	out.Reset()
}

// checkpoints is how many checkpoints the VM needs in that time. The output of its two copies is
// compared, and its clock is kept.
func (c *timeClient) checkpoints(d time.Duration) (n int) {
	const step, idle = time.Millisecond, 10 * time.Second
	c.primary, c.secondary = compare.NewEngine(compare.Config{}), compare.NewDescriber(compare.Config{})
	var k Keeper
	var last time.Duration
	wanted := true // the first one begins the protection
	for c.now = step; c.now < d; c.now += step {
		if wanted || c.now-last >= idle {
			c.primary.BeginCheckpoint(int64(c.now))
			c.now += c.pause
			c.primary.EndCheckpoint(int64(c.now), int64(c.now))
			c.secondary.Reset(int64(c.now))
			c.lag += c.pause
			k.Lost(c.now, c.pause)
			last = c.now
			n++
		}
		if c.now%time.Minute < step {
			c.asks(false)
			c.asks(true)
		}
		if c.now%(50*step) < step && k.Due(c.now) {
			if by, ahead := k.Measured(c.now, c.lag, step, 10*step); by > 0 {
				k.Set(c.now, ahead)
				k.Done()
				c.lag -= by
				c.asks(false) // only the primary's clock is set
			}
		}
		c.primary.Tick(int64(c.now))
		out := c.primary.Out()
		wanted = len(out.Divergences) > 0
		out.Reset()
	}
	return n
}

// TestTimeService: a guest with a time service needs no more checkpoints than a guest without one,
// however long the checkpoints take.
func TestTimeService(t *testing.T) {
	for _, pause := range []time.Duration{10, 35, 60, 120} {
		without := (&timeClient{pause: pause * time.Millisecond}).checkpoints(10 * time.Minute)
		with := (&timeClient{pause: pause * time.Millisecond, service: true}).checkpoints(10 * time.Minute)
		if without < 55 || with != without {
			t.Errorf("pauses of %d ms: %d checkpoints with a time service, %d without", pause, with, without)
		}
	}
}
