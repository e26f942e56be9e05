package proxy

import (
	"bytes"
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"colod/internal/frame"
	"colod/proxy/afpacket"
)

// This file keeps a checkpoint from losing datagrams. Here that word means all input but TCP.
//
// QEMU reads one frame at a time from the tap. If the VM cannot take that frame, QEMU keeps it and
// reads no more. When QEMU pauses the VM, it discards the frame that it keeps (net/net.c,
// net_vm_change_state_handler; QEMU 7.2 to 11.2). That is a frame for which the VM had no buffer,
// or the first that came while the checkpoint's thread waited for the vCPUs to stop. Nothing shows
// whether QEMU has discarded a frame, so a datagram cannot be repeated as TCP is (late.go).
//
// So a primary's datagrams take a detour through the proxy, while the kernel still forwards TCP.
// From Hold (primary.go), which begins a checkpoint, until QEMU's STOP event, they wait in the
// detour's socket. Hold completes when the VM has the datagrams that were forwarded before. Both
// copies then get the waiting datagrams after the checkpoint.
//
// A datagram can still be lost if the VM takes its input over 200 ms late or has no receive buffer
// left, or at the end of the first copy.

// Detour is the interface of *netfilter.Detour.
type Detour interface {
	End() error
	Close() error
}

// OpenDetour is the type of netfilter.Path.OpenDetour.
type OpenDetour func(listen func(device string, mark uint32) error) (Detour, error)

// filler is a frame that QEMU may discard in place of a datagram. Once QEMU has read it, the VM has
// all frames before it. Its addresses are zero, so the VM's card drops it unless that card is
// promiscuous.
var filler = make([]byte, frame.VnetLen+60)

func isFiller(buf []byte) bool { return bytes.Equal(buf, filler) }

// Hold looks at the tap every tapPoll (ns), until QEMU has read all frames or tapPatience (ns) has
// passed. The VM runs meanwhile.
const (
	tapPoll     = int64(50e3)
	tapPatience = int64(200e6)
)

// detour is the state of an open Detour.
type detour struct {
	Detour
	open OpenDetour // makes another one
	rx   *rx        // receives the datagrams
	tx   *outq      // sends them to the tap, past the filter

	// err is the error of rx, which reports it only once.
	err error
	// isHeld is set while rx is not read.
	isHeld bool
	// isUnconfirmed is set if a datagram was forwarded that the VM may not have yet.
	isUnconfirmed bool
	// isStalled is set if the VM has not taken its input within tapPatience. It may have no driver,
	// or more input than it can handle. No checkpoint waits for it until the tap is empty.
	isStalled bool
	// waitUntil is when the present wait for the tap ends at the latest, or 0 if there is none.
	waitUntil int64
	// reply completes the Hold that waits only for the tap, or is nil.
	reply func(error)
}

// openDetour leads the datagrams through the proxy. If that fails, the kernel forwards them.
func (p *Proxy) openDetour(open OpenDetour) {
	if open == nil || p.detour != nil {
		return
	}
	d := &detour{open: open}
	var err error
	d.Detour, err = open(func(device string, mark uint32) error {
		r, err := p.dev.OpenRX(device, afpacket.Options{IgnoreOutgoing: true})
		if err != nil {
			return err
		}
		d.rx = &rx{Receiver: r}
		tx, err := p.dev.OpenTX(p.opt.Tap)
		if err != nil {
			return err
		}
		d.tx = &outq{tx: tx}
		return os.NewSyscallError("set SO_MARK", unix.SetsockoptInt(tx.FD(), unix.SOL_SOCKET, unix.SO_MARK, int(mark)))
	})
	if err != nil {
		d.closeSockets()
		p.log.Warn().Err(err).Msg("cannot hold datagrams back during checkpoints")
		return
	}
	p.detour = d
}

func (d *detour) closeSockets() {
	if d.rx != nil {
		d.rx.Close()
	}
	if d.tx != nil {
		d.tx.tx.Close()
	}
}

// closeDetour lets the kernel forward the datagrams again.
func (p *Proxy) closeDetour() {
	d := p.detour
	if d == nil {
		return
	}
	if err := d.End(); err != nil && !errors.Is(err, unix.ENODEV) {
		p.log.Error().Err(err).Msg("give the datagrams back to the kernel")
	}
	p.releaseDatagrams()
	if p.role == roleUnprotected {
		p.dev.Settle() // the last ones are still on their way to the socket
		p.releaseDatagrams()
	}
	p.detour = nil
	p.background.run(func(context.Context) { d.closeSockets(); d.Close() })
}

// forwardDatagrams passes one batch of datagrams to the tap, and returns their number.
func (p *Proxy) forwardDatagrams() int {
	d := p.detour
	n, err := p.receiveBatch(d.rx)
	if err != nil {
		d.err = err
	}
	if n == 0 {
		return 0
	}
	if p.pri != nil && p.pri.epoch == 0 {
		// QEMU gives no notice before the pause that ends the first copy. It reads a batch without
		// releasing its main lock, so only the first frame of a batch can be discarded then.
		d.tx.add(nil, filler, nil)
	}
	for i := range n {
		d.tx.add(nil, p.rxBufs[i][:p.rxMeta[i].Len], nil)
	}
	d.tx.flush(p) // now, because the next batch reuses the buffers
	d.isUnconfirmed = true
	return n
}

// serveDetour does the detour's part of a turn. It reports whether it has forwarded datagrams.
func (p *Proxy) serveDetour(isReadable bool) bool {
	d := p.detour
	if d.waitUntil != 0 {
		if isEmpty := p.isTapEmpty(); isEmpty || p.nowMono >= d.waitUntil {
			d.isStalled, d.isUnconfirmed = !isEmpty, !isEmpty
			d.endWait(nil)
		}
	}
	if d.isHeld {
		return false
	}
	hasForwarded := isReadable && p.forwardDatagrams() > 0
	if d.err != nil {
		// Somebody has deleted the device or set it down, so the filter drops all datagrams.
		p.log.Warn().Err(d.err).Msg("the device for the VM's datagrams is replaced")
		p.closeDetour()
		if p.role == rolePrimary {
			p.openDetour(d.open)
		}
	}
	return hasForwarded
}

// isTapEmpty reports whether QEMU has read all input. It also returns true if that is unknown.
func (p *Proxy) isTapEmpty() bool {
	if p.pri == nil || p.pri.tapFD < 0 {
		return true
	}
	fds := [1]unix.PollFd{{Fd: int32(p.pri.tapFD), Events: unix.POLLIN}}
	_, err := unix.Poll(fds[:], 0)
	return !errors.Is(err, unix.EINTR) && fds[0].Revents&unix.POLLIN == 0 && !p.detour.tx.hasUnsent()
}

// holdDatagrams stops forwarding datagrams. It returns a function that calls reply, but only when
// the VM has the earlier datagrams. If none has come in this epoch, there is no wait.
func (p *Proxy) holdDatagrams(reply func(error)) func(error) {
	d := p.detour
	if d == nil {
		return reply
	}
	d.isHeld = true
	p.expectsDatagrams.Store(d.isUnconfirmed)
	if !d.isUnconfirmed || d.isStalled && !p.isTapEmpty() {
		return reply
	}
	d.tx.add(nil, filler, nil)
	d.tx.flush(p)
	d.waitUntil = p.nowMono + tapPatience
	return func(err error) {
		if err != nil || d.waitUntil == 0 {
			reply(err)
		} else {
			d.reply = reply
		}
	}
}

func (d *detour) endWait(err error) {
	reply := d.reply
	d.waitUntil, d.reply = 0, nil
	if reply != nil {
		reply(err)
	}
}

// releaseDatagrams forwards the datagrams that wait, and lets later ones flow. A Hold that still
// waits for the tap fails.
func (p *Proxy) releaseDatagrams() {
	d := p.detour
	if d == nil {
		return
	}
	d.endWait(ErrLink)
	d.isHeld = false
	for began := p.dev.Realtime(); ; {
		if !p.mayHoldMore(p.forwardDatagrams(), began) {
			return
		}
	}
}
