package driver

import (
	"errors"
	"testing"
	"time"

	"colod/coordinator/driver/session"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
)

// TestPause: a caller that waits until the VM runs is not held up by a deliberate pause.
func TestPause(t *testing.T) {
	for _, c := range []struct {
		name   string
		since  time.Duration
		passes bool // while the VM is paused
	}{
		{"in a checkpoint", 0, false},
		{"of a guest that was paused on purpose", time.Minute, true},
	} {
		h := &qemuHandle{}
		h.paused.begin(time.Now().Add(-c.since))
		h.paused.begin(time.Now()) // QEMU may say it twice
		over := make(chan struct{})
		go func() { h.AwaitRun(); close(over) }()
		if c.passes {
			<-over
		} else {
			select {
			case <-over:
				t.Errorf("%s: nobody waits while the guest is paused", c.name)
			case <-time.After(50 * time.Millisecond):
			}
		}
		h.paused.end()
		h.paused.end()
		<-over
	}
}

// asked is a QEMU that was asked for a checkpoint and has not paused yet.
type asked struct {
	platform.QEMU
	refuse func(error)
}

func (a *asked) FireCheckpoint(done func(error)) bool {
	a.refuse = done
	return true
}

// TestKeysWaitFromTheRequest: QEMU drops keys before it tells that the VM is paused. So they wait
// from the request for a checkpoint on, unless QEMU refuses it.
func TestKeysWaitFromTheRequest(t *testing.T) {
	qemu := &asked{}
	h := &qemuHandle{QEMU: qemu}
	d := &Driver{loop: newLoop()}
	d.workers.qemu = newWorker()
	defer d.workers.qemu.close()
	d.Sessions.present = &protection{Session: &session.Session{Ctx: t.Context()}}
	d.qemu.Store(h)
	d.trigger(pair.Trigger{N: 1})
	if h.paused.over == nil {
		t.Error("a key would come to QEMU, which drops it")
	}
	qemu.refuse(errors.New("no"))
	if h.paused.over != nil {
		t.Error("keys wait for a checkpoint that was refused")
	}
}

// TestPauseAside: the pair machine is told of every pause except colod's own.
func TestPauseAside(t *testing.T) {
	var a aside
	for _, c := range []struct {
		what             string
		stopped, begins  bool // before the pause begins
		swallow, resumed bool // STOP and RESUME after it
	}{
		{"an operator's", true, false, false, false},
		{"colod's own", false, true, true, true},
		{"the guest had stopped at a disk error", true, true, false, false},
	} {
		if c.stopped && a.stopped() {
			t.Errorf("%s: the first STOP is not reported", c.what)
		}
		if c.begins {
			a.begin()
		}
		if c.swallow && !a.stopped() {
			t.Errorf("%s: STOP is reported", c.what)
		}
		if a.resumed() != c.resumed {
			t.Errorf("%s: RESUME is reported: %v", c.what, c.resumed)
		}
	}
	if a.stopped() || a.resumed() {
		t.Error("the next pause is not reported")
	}
}
