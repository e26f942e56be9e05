package proxy

import "colod/internal/frame"

// talking is what was heard of the guest in a buffered epoch. Who decides when the next checkpoint comes is told once of each kind.
type talking struct {
	told  Talks // in the present epoch
	later Talks // during the checkpoint under way: it belongs to the epoch behind it, or did the checkpoint no harm
}

// noteOutput takes a frame of the guest.
func (r *primary) noteOutput(p *Proxy) {
	if !r.talking.told.Sent {
		r.reportActivity(p, Talks{Sent: true})
	}
}

// noteInput takes a frame for the guest. What is for everybody is not for the guest.
func (r *primary) noteInput(p *Proxy, buf []byte) {
	if !r.talking.told.Heard && len(buf) > frame.VnetLen && buf[frame.VnetLen]&1 == 0 {
		r.reportActivity(p, Talks{Heard: true})
	}
}

func (r *primary) reportActivity(p *Proxy, now Talks) {
	t := &r.talking
	if r.holding {
		t.later.Sent, t.later.Heard = t.later.Sent || now.Sent, t.later.Heard || now.Heard
		return
	}
	if !r.buffered {
		return
	}
	t.told.Sent, t.told.Heard = t.told.Sent || now.Sent, t.told.Heard || now.Heard
	p.opt.Events(now)
}

// resetActivity begins one, after a checkpoint.
func (r *primary) resetActivity(p *Proxy) {
	later := r.talking.later
	r.talking = talking{}
	if later.Sent || later.Heard {
		r.reportActivity(p, later)
	}
}
