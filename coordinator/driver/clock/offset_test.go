package clock

import (
	"testing"
	"time"

	"colod/coordinator/api"
)

// TestWrongHostClock: a host that is a day ahead gives the guest only what a pause has taken.
func TestWrongHostClock(t *testing.T) {
	const day, pause = 24 * time.Hour, 10 * time.Minute
	for _, canAdvance := range []bool{true, false} {
		g := &slowGuest{exec: canAdvance, perl: true, behind: day}
		c, await := kept(t, g.answer, func() bool { return false })
		await("a measurement", func(st *api.GuestClock) bool { return st != nil && st.LagMS != nil })
		g.mu.Lock()
		g.behind += pause
		c.Loss.Add(pause)
		g.mu.Unlock()
		c.Lost(pause)
		want := map[bool]time.Duration{true: day, false: day + pause}[canAdvance]
		await("a correction, or its refusal", func(st *api.GuestClock) bool { return st != nil && (st.Set > 0 || st.Problem != "") })
		g.mu.Lock()
		if (g.behind - want).Abs() > 5*time.Second {
			t.Errorf("the guest is %v behind, want %v", g.behind, want)
		}
		g.mu.Unlock()
	}
}

func TestWhatIsGivenBack(t *testing.T) {
	const s, h = time.Second, time.Hour
	var o offset
	for i, c := range []struct{ lag, paused, want time.Duration }{
		{5 * s, 0, 5 * s}, {h, h, h}, {24*h + s, s, s}, {24*h + 2*s, 2 * s, 2 * s}, {3*h + s, s, s}, {s, s, s}, {-h, s, 0}, {h, 0, 0},
	} {
		if got := o.split(c.lag, c.paused); got != c.want || o.trustsHost(time.Now()) != (got == c.lag) {
			t.Errorf("measurement %d: %v of %v, want %v", i, got, c.lag, c.want)
		}
		o.owed = 0
	}
}

// TestGuestCorrectsWrongHost: the guest has booted with the host's wrong time, and its time service
// sets it back.
func TestGuestCorrectsWrongHost(t *testing.T) {
	const day = 24 * time.Hour
	var o offset
	if o.takeFollowed(time.Minute, time.Minute, time.Minute); !o.trustsHost(time.Now()) {
		t.Error("a pause has ended the trust")
	}
	o.takeFollowed(day, day, 0)
	if o.split(0, 0); o.trustsHost(time.Now()) || o.split(day, 0) != 0 {
		t.Errorf("the guest is put forward again: %+v", o)
	}
}
