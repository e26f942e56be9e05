package storage

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/util/bounded"
	"colod/qmp/disk"
	"colod/qmp/disk/diskflow"
)

// This file limits how many disk writes pile up between two checkpoints. A checkpoint has to wait
// for them while the VM is paused, and a takeover has to write out the secondary's overlays.
// Package diskflow measures the writes; this file applies its limits on each host.
//
// The overlays hold what the secondary's copy of the VM has written since the last checkpoint. Two
// kinds of writes are "held". On the secondary's host, boundOverlays makes QEMU's writes wait until
// the overlays have room again. On the primary's host, settleWrites lets the writes reach both
// images, but delays the completions that the VM waits for.
//
// A session is one period of replication with the other host (session.go). sendRound with round 0
// only has that host flush its images (rounds.go). The block node "gate" is the one through which
// the VM's writes pass (qmp/disk/gate.go). A "turn" is the right to work on QEMU, which one job has
// at a time; stepper waits for it.

// connectData makes one of the primary's NBD connections.
func (s *Session) connectData(ctx context.Context) (net.Conn, error) {
	conn, err := s.connect(ctx, forData)
	if err != nil {
		return nil, err
	}
	return s.flow.WatchWrites(conn), nil
}

// limitWrites keeps the VM's writes from piling up for a checkpoint, from the end of the copy to
// the end of the session. due is called when the writes call for a checkpoint, and is nil on the
// secondary's host.
func (k *Disks) limitWrites(s *Session, due func()) {
	maxPause := func() time.Duration { return site.ReadLive(k.Ctx, k.VMConfig).Checkpoint.MaxPause.D() }
	s.flow.Start(diskflow.Options{MaxPause: maxPause, WriteOut: k.syncImages, Due: due, IsPauseLong: k.IsPauseLong})
}

// limitSecondaryWrites is limitWrites for the secondary's host. It also bounds what the QEMU here
// writes into its overlays. Those writes cost no sync, so the secondary would run far ahead of the
// primary, and a takeover would have to write all of them out.
func (k *Disks) limitSecondaryWrites(s *Session) {
	k.limitWrites(s, nil)
	if qemu := k.QEMU(); qemu != nil {
		k.Go(func() { k.boundOverlays(s, qemu) })
	}
}

// The overlays are measured again when a QEMU that writes fastestWriter bytes per ms would have
// filled them.
const (
	fastestWriter                     = 1 << 20
	leastOverlayPoll, mostOverlayPoll = 10 * time.Millisecond, time.Second
)

// boundOverlays holds the secondary's writes while its overlays are full, until the session ends. A
// response that needs a held write waits until the primary catches up, or for a checkpoint.
func (k *Disks) boundOverlays(s *Session, qemu *platform.Running) {
	ctx, cancel := context.WithCancel(s.Ctx)
	defer cancel()
	defer context.AfterFunc(k.Ctx, cancel)()
	var isHeld bool
	var failure error // of the last step, which QEMU may have carried out all the same
	for ctx.Err() == nil && s.Replicates() {
		room := s.flow.BoundOverlays() - k.layout.MeasureOverlays()
		// Begin or end the hold if that is due. After a failure QEMU's state is unknown, so the
		// step is repeated.
		if isFull := room <= 0; isFull != isHeld || failure != nil {
			isHeld = isFull
			hadFailed := failure != nil
			failure = k.stepper(qemu)(ctx, func(ctx context.Context, q disk.QMP) error {
				if !s.Replicates() { // a takeover may have had its turn; nothing would end the hold
					return errNotProtected
				}
				return k.layout.HoldWrites(ctx, q, isHeld)
			})
			if failure != nil && !hadFailed && s.Replicates() {
				k.Log.Warn().Err(failure).Msg("cannot bound the overlays, so a takeover may take longer; colod tries again")
			}
		}
		_ = bounded.Sleep(ctx, min(max(time.Duration(room/fastestWriter)*time.Millisecond, leastOverlayPoll), mostOverlayPoll))
	}
}

// endHold lets a QEMU write freely that boundOverlays no longer watches.
func (k *Disks) endHold(ctx context.Context, q disk.QMP) {
	ctx, cancel := context.WithTimeout(ctx, platform.CheckTimeout)
	defer cancel()
	if err := k.layout.EndHold(ctx, q); err != nil {
		k.Log.Warn().Err(err).Msg("cannot make sure that the VM's disk writes are not held")
	}
}

// limitPrimaryWrites is limitWrites for the primary's host. It also asks for a checkpoint whenever
// the secondary's overlays are large enough. Before that, it has both hosts write their images out,
// so that the checkpoint's pause is short.
func (k *Disks) limitPrimaryWrites(s *Session, qemu *platform.Running) {
	due := make(chan struct{}, 1)
	k.limitWrites(s, func() {
		select {
		case due <- struct{}{}:
		default:
		}
	})
	k.Go(func() {
		ctx, cancel := context.WithCancel(s.Ctx)
		defer cancel()
		defer context.AfterFunc(k.Ctx, cancel)()
		for {
			select {
			case <-due:
			case <-ctx.Done():
				return
			}
			err := k.stepper(qemu)(ctx, func(ctx context.Context, q disk.QMP) error {
				if !s.flow.IsDue() {
					return nil
				}
				return k.settleWrites(ctx, s, q)
			})
			if err != nil && ctx.Err() == nil {
				k.Log.Debug().Err(err).Msg("cannot write the disks out before a checkpoint")
			}
			if s.flow.IsDue() { // no other checkpoint has come meanwhile
				k.Post(pair.MemoryChanged{}) // this event asks for a checkpoint
			}
		}
	})
}

// settleWrites returns when the VM's writes are on the disks of both hosts, as far as that is
// possible while the VM runs. It holds the completions of the VM's writes back, so that the VM
// queues no more. When no request to the other host is open, both hosts flush their images. The
// completions are then released.
//
// settleWrites needs a turn at QEMU, so that no other job changes QEMU's graph of block nodes
// meanwhile. Such a change would wait for the held completions, with QEMU's main loop stopped.
func (k *Disks) settleWrites(ctx context.Context, s *Session, q disk.QMP) error {
	if !s.Replicates() { // the block node "gate" may be gone
		return errNotProtected
	}
	return diskflow.Settle(ctx, q, func() bool { return s.Unanswered() != 0 }, func(ctx context.Context) error {
		awaitSync := k.beginSync()
		return errors.Join(s.sendRound(ctx, 0), awaitSync(ctx))
	})
}

// beginSync starts syncImages. The returned function waits for the sync, but only until its context
// ends, so that a disk that hangs does not block the caller.
func (k *Disks) beginSync() (await func(context.Context) error) {
	done := make(chan struct{})
	k.Go(func() { k.syncImages(); close(done) })
	return func(ctx context.Context) error {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("write the images out: %w", ctx.Err())
		}
	}
}

// syncImages writes out what the kernel holds of the images. Errors are left to QEMU: the kernel
// reports a failed write-out once to each open file, so QEMU's next flush fails too.
func (k *Disks) syncImages() { k.visitImages(func(fd int) { _ = unix.Fdatasync(fd) }) }

// visitImages calls do for each replicated image that can be opened.
func (k *Disks) visitImages(do func(fd int)) {
	for _, d := range k.layout.Disks {
		if d.Kind != disk.Replicated {
			continue
		}
		if f, err := os.Open(d.Path); err == nil {
			do(int(f.Fd()))
			f.Close()
		}
	}
}
