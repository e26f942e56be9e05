package proxy

import (
	"testing"
	"time"
)

// TestFailedRestartOfSecondary: the old session is gone when the tap of the new one cannot be
// opened. What still arrives for it must find no secondary, and not one without its state.
func TestFailedRestartOfSecondary(t *testing.T) {
	p := newPair(t)
	p.protect(0, 1)
	secondary := p.proxy[1]
	p.must(secondary.callAndWait(p.ctx(), func(reply func(error)) {
		secondary.opt.Tap = "gone0"
		reply(nil)
	}))
	_, link := p.links()
	if err := secondary.StartSecondary(p.ctx(), link, Session{TapFD: -1}); err == nil {
		t.Fatal("a secondary starts without its tap")
	}
	secondary.SecondaryResumed(time.Now())
	var now role
	p.must(secondary.callAndWait(p.ctx(), func(reply func(error)) {
		now = secondary.role
		reply(nil)
	}))
	if now != roleMuted {
		t.Errorf("the role is %v, want %v", now, roleMuted)
	}
}
