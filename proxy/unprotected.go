package proxy

import (
	"context"

	"colod/netfilter"
	"colod/proxy/seqadj"
)

// This file has the data path of an unprotected VM, and of a copy that Mute has blocked. The path
// is the kernel's filters between tap and uplink: in mode Pass the kernel forwards all frames, in
// Steal the proxy forwards the output, and in StealBoth the input too (netfilter.Mode). A rewritten
// connection has survived a takeover, and needs the proxy to translate its sequence numbers
// (package seqadj).

// kernelAfter is how long (ns) the proxy keeps forwarding frames after the VM became unprotected,
// before it returns the traffic to the kernel. The switch takes some milliseconds, and protection
// is usually back within this time.
const kernelAfter = int64(2e9)

// RunUnprotected lets the VM's traffic flow without a peer. The ownership record must allow that. The kernel
// forwards the traffic, unless rewritten connections are left.
func (p *Proxy) RunUnprotected(ctx context.Context) error {
	return p.callAndWait(ctx, func(reply func(error)) {
		switch p.role {
		case roleIdle, roleMuted, roleUnprotected, roleOrphan:
			if p.role == roleOrphan {
				p.becomeMuted()
			}
			p.role = roleUnprotected
			err := p.configureUnprotectedPath()
			if err == nil {
				err = p.openUplinkTX()
			}
			if err == nil {
				// A VM that is new on this host may send nothing by itself.
				p.announceAddresses()
			}
			if err == nil && !p.seqadj.RewritesOutput() {
				err = p.returnToKernel()
			}
			reply(err)
		default:
			reply(newRoleError("release alone", p.role))
		}
	})
}

// configureUnprotectedPath sets the path's mode for an unprotected VM without losing a frame. If the proxy
// has been forwarding frames, it continues. It must also do so while connections are rewritten.
func (p *Proxy) configureUnprotectedPath() error {
	p.kernelAt = p.nowMono + kernelAfter
	p.seqadj.Expire(p.nowMono)
	rewritten := p.seqadj.Len() > 0
	if !rewritten && p.tapRX == nil {
		return nil // returnToKernel does all that is needed
	}
	err := p.openTap(false)
	if err == nil {
		err = p.openUplinkTX()
	}
	if err == nil && rewritten {
		err = p.openTapTX()
	}
	if err == nil && rewritten {
		err = p.openUplinkRX()
	}
	switch {
	case err != nil:
		return err
	case rewritten:
		return p.setMode(netfilter.StealBoth)
	}
	return p.setMode(netfilter.Steal)
}

// returnToKernel lets the kernel forward an unprotected VM's traffic, and closes the sockets.
func (p *Proxy) returnToKernel() error {
	if p.mode == netfilter.Pass {
		return nil
	}
	if err := p.returnOutputToKernel(); err != nil {
		return err
	}
	p.closeSockets()
	return nil
}

// returnOutputToKernel switches the path to Pass. Each frame of the VM leaves exactly once: the
// seam, a socket that watches the uplink (afpacket.Seam), shows which of the captured frames the
// kernel has also forwarded.
func (p *Proxy) returnOutputToKernel() error {
	if p.tapRX == nil || p.upTX == nil {
		return p.setMode(netfilter.Pass) // the proxy has captured nothing
	}
	p.upTX.flush(p)
	// A frame that the proxy has already read and sent may not have reached the tc filters yet, if
	// its processor was delayed. It must still find the old filters, or the kernel would forward it
	// too.
	p.dev.Settle()
	seam, err := p.dev.OpenSeam(p.opt.Uplink)
	if err != nil {
		return err
	}
	defer seam.Close()
	before := p.dev.Realtime()
	if err := p.setMode(netfilter.Pass); err != nil {
		return err
	}
	p.dev.Settle()
	ours := p.collectTapFrames()
	// After this, the frames just read have left, if the kernel forwards them.
	p.dev.Settle()
	if err := seam.Poll(); err != nil {
		return err
	}
	if first := seam.First(); first != 0 {
		// The first frame that the kernel forwarded may have arrived after the read above.
		ours = append(ours, p.collectTapFrames()...)
		i := len(ours) - 1
		for i >= 0 && ours[i].KTime > first {
			i--
		}
		for _, f := range ours[max(i, 0):] {
			p.pool.put(f)
		}
		ours = ours[:max(i, 0)]
	}
	for _, f := range ours {
		p.releaseUnprotected(f)
	}
	p.upTX.flush(p)
	// Input that is lost in the switch is retransmitted by the client.
	p.readUplinkUntil(before)
	return nil
}

// takeOutputFromKernel switches the path from Pass to Steal, with a new socket on the tap.
func (p *Proxy) takeOutputFromKernel() error {
	seam, err := p.dev.OpenSeam(p.opt.Uplink)
	if err != nil {
		return err
	}
	defer seam.Close()
	if err := p.openTap(true); err != nil {
		return err
	}
	// Frames that the new socket has missed must pass the filters while these still forward them.
	p.dev.Settle()
	if err := p.setMode(netfilter.Steal); err != nil {
		return err
	}
	p.dev.Settle()
	if err := seam.Poll(); err != nil {
		return err
	}
	p.tapRX.since = seam.Last() + 1
	return nil
}

// orphanTime is how long (ns) a data path stays in roleOrphan at most. By then the other host has
// taken over, or has failed too.
const orphanTime = int64(3e9)

// Mute blocks this copy's output, because this host has lost the ownership record or its QEMU has
// ended. A primary with a link keeps mirroring client frames for a while. So the other host's copy
// receives the frames that are in flight during the takeover.
func (p *Proxy) Mute(ctx context.Context) error {
	return p.callAndWait(ctx, func(reply func(error)) {
		// The socket on the uplink must be open before the kernel stops forwarding the input.
		kernelForwards := p.upRX == nil
		mirrors := p.role == rolePrimary && p.link != nil && p.pri.armed && p.openUplinkRX() == nil
		err := p.setMode(netfilter.Mute)
		if mirrors && kernelForwards {
			p.upRX.since = p.dev.Realtime()
		}
		if p.pri != nil {
			p.pri.failWaiters()
		}
		if p.pri != nil && p.detour != nil { // mirror the datagrams that wait
			p.releaseDatagrams()
			p.drainTap()
		}
		if mirrors && p.link != nil && err == nil {
			p.becomeOrphan()
		} else {
			p.becomeMuted()
		}
		reply(err)
	})
}

// becomeOrphan keeps only the link and the uplink's sockets, to forward input to the peer.
func (p *Proxy) becomeOrphan() {
	p.dropRoles()
	p.tapRX.Close()
	p.tapRX = nil
	p.linkPaused = false
	p.role, p.orphanEnd = roleOrphan, p.nowMono+orphanTime
}

// becomeMuted closes the link and the sockets, and drops the state of the role. The thread keeps
// running.
func (p *Proxy) becomeMuted() {
	if p.link != nil {
		p.stats.addLink(p.link)
		p.link.close()
		p.link, p.linkMore, p.linkPaused = nil, false, false
	}
	p.dropRoles()
	p.closeSockets()
	p.seqadj = seqadj.New()
	p.addrs.init()
	p.owed = nil
	p.role = roleMuted
}
