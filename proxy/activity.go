package proxy

import "colod/internal/frame"

// activity records the VM's traffic in a buffered epoch, which is a time between two checkpoints in
// which nothing is compared and all output waits. The scheduler of checkpoints gets one Talks event
// (proxy.go) per epoch for each direction: Sent for output, and Heard for input.
type activity struct {
	// reported is the traffic that was already reported in this epoch.
	reported Talks
	// later is the traffic seen during the running checkpoint. It is reported in the next epoch:
	// input may belong there, and output does if the checkpoint has not released it.
	later Talks
}

// noteOutput records that the VM has sent a frame.
func (r *primary) noteOutput(p *Proxy) {
	if r.holding || !r.activity.reported.Sent {
		r.reportActivity(p, Talks{Sent: true})
	}
}

// noteInput records that the VM has received a frame. Broadcast and multicast do not count.
func (r *primary) noteInput(p *Proxy, buf []byte) {
	if (r.holding || !r.activity.reported.Heard) && len(buf) > frame.VnetLen && buf[frame.VnetLen]&1 == 0 {
		r.reportActivity(p, Talks{Heard: true})
	}
}

// reportActivity emits a Talks event in a buffered epoch, or defers it during a checkpoint.
func (r *primary) reportActivity(p *Proxy, now Talks) {
	t := &r.activity
	if r.holding {
		t.later.Sent, t.later.Heard = t.later.Sent || now.Sent, t.later.Heard || now.Heard
		return
	}
	if !r.buffered {
		return
	}
	t.reported.Sent, t.reported.Heard = t.reported.Sent || now.Sent, t.reported.Heard || now.Heard
	p.opt.Events(now)
}

// resetActivity starts a new epoch's record, and reports the traffic seen during the checkpoint.
func (r *primary) resetActivity(p *Proxy) {
	later := r.activity.later
	r.activity = activity{}
	later.Sent = later.Sent && r.engine.Stats().HeldFrames > 0
	if later.Sent || later.Heard {
		r.reportActivity(p, later)
	}
}
