package driver

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/peer/copies"
	"colod/internal/sys/procstat"
)

// This file keeps the VM's place in its host's queue of copies (package copies). When several VMs
// need a new secondary, their copies take turns on the network, and yield to other traffic.
//
// Terms and names from other files:
//   - pair.Choose asks the driver to choose the host of a new secondary (hosts.go). In the state
//     Syncing, the VM is being copied there: first its disks, then its memory.
//   - A session (type protection) is the time in which one primary and one secondary belong
//     together (sessions.go).
//   - The loop is the one goroutine that runs the pair machine, which makes all decisions for the
//     VM (loop.go).
//   - pair.CopyMoved reports progress, which restarts the time limit of the copy.

// queuedCopy is the VM's place in the host's queue, from the choice of a host until the copy pauses
// the VM.
type queuedCopy struct {
	ticket *copies.Ticket
	choice uint64 // the Op of the pair.Choose that this place is for
	ctx    context.Context
	leave  context.CancelFunc

	// disks ends when the disks are copied. Their stream then carries only the VM's writes.
	disks     context.Context
	haveDisks context.CancelFunc
}

// copyPlace holds the present queuedCopy. Only the loop changes it.
type copyPlace struct{ atomic.Pointer[queuedCopy] }

func (p *copyPlace) leave() {
	if c := p.Swap(nil); c != nil {
		c.leave()
	}
}

// joinQueue reports whether the choice of a host has to wait in the queue. When its turn comes, the
// choice is made again, because the hosts may have changed.
func (d *Driver) joinQueue(a pair.Choose, asked time.Duration) bool {
	m := d.loop.machine
	// A choice that is limited to certain hosts (a.Only) does not wait. Nor does a choice that the
	// pair machine has given up, or one that has its place in the queue already.
	if c := d.place.Load(); a.Only || !m.AwaitsChoice(a.Op) || c != nil && c.choice == a.Op {
		return false
	}
	return d.takePlace(a.Op, d.Config().Start.Order, func() {
		if m.AwaitsChoice(a.Op) {
			d.choose(m.RenewChoice(), asked, d.loop.now()+factsWait)
		}
	}) != nil
}

// takePlace enters the queue, and returns the new place. It returns nil if there is no QEMU.
// admitted runs on the loop.
func (d *Driver) takePlace(choice uint64, order int, admitted func()) *queuedCopy {
	h := d.qemu.Load()
	if h == nil {
		return nil
	}
	d.place.leave()
	c := &queuedCopy{choice: choice}
	c.ctx, c.leave = context.WithCancel(d.ctx)
	c.disks, c.haveDisks = context.WithCancel(c.ctx)
	used, _ := procstat.Memory(h.PID()) // only for the forecast
	memory := min(int64(used), h.size().Memory)
	c.ticket = d.network.JoinCopies(copies.Request{
		Order: order, Measure: func() (int64, int64) { return d.measureCopy(memory) }, Admit: func() { d.loop.box.post(admitted) },
	})
	context.AfterFunc(c.ctx, c.ticket.Leave)
	d.place.Store(c)
	return c
}

// measureCopy returns how many bytes of the copy are done, and how many are left. The disks count
// only while they are being copied.
func (d *Driver) measureCopy(memory int64) (done, left int64) {
	if m := d.memory.Status(); m != nil && m.Copying != nil {
		return m.Copying.Done, min(memory, m.Copying.Total-m.Copying.Done)
	}
	p := d.disks.Copying()
	switch {
	case p == nil:
		return 0, memory
	case p.Compared:
		return p.Done, memory
	}
	return p.Done, memory + p.Total - p.Done
}

// tendPlace is called after each event. It leaves the queue when there is no copy any more, or when
// the copy has reached its final pause.
func (d *Driver) tendPlace(ev pair.Event) {
	c, m := d.place.Load(), d.loop.machine
	if c == nil {
		return
	}
	_, isPaused := ev.(pair.VMStopped)
	isCopyOver := m.State() != pair.Syncing && !m.AwaitsChoice(c.choice)
	// c.disks has ended when the disks are copied, so a pause after that is the copy's final one.
	if isCopyOver || isPaused && c.disks.Err() != nil {
		d.place.leave()
	}
}

// awaitLink calls start when it is the copy's turn on the network. QEMU's worker stays free
// meanwhile.
func (d *Driver) awaitLink(s *protection, start func()) {
	c := d.place.Load()
	if c == nil { // an operator's move to a certain host goes first
		c = d.takePlace(0, -1, func() {})
	}
	if c == nil || s == nil {
		start()
		return
	}
	turn := c.ticket.AskForLink()
	d.watchers.Go(func() {
		for {
			select {
			case <-turn:
				d.loop.box.post(func() {
					if s.Ctx.Err() == nil {
						start()
					}
				})
				return
			case <-c.ctx.Done():
				return
			case <-time.After(d.Config().Checkpoint.SyncTimeout.D() / 4):
				d.post(pair.CopyMoved{Session: s.Name}) // the wait must not count as a stalled copy
			}
		}
	})
}

// bulkNetwork marks a session's disk and state connections as bulk traffic, for as long as they
// carry the first copy.
type bulkNetwork struct {
	Network
	place *copyPlace
}

func (n bulkNetwork) Dial(ctx context.Context, to string, class peer.Class, plain bool) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, to, class, plain)
	if c := n.place.Load(); c != nil && err == nil {
		if until := map[peer.Class]context.Context{peer.ClassDisk: c.disks, peer.ClassState: c.ctx}[class]; until != nil {
			context.AfterFunc(until, n.AdmitBulk(conn))
		}
	}
	return conn, err
}

// describe returns the place in the queue for the status. It returns nil unless the copy waits for
// other copies.
func (p *copyPlace) describe() *api.QueuePlace {
	if c := p.Load(); c != nil {
		if place, left := c.ticket.Locate(); place > 0 {
			return &api.QueuePlace{Place: place, Left: int64(left / time.Second)}
		}
	}
	return nil
}
