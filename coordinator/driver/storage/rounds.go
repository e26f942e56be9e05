package storage

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"colod/coordinator/host/platform"
	"colod/internal/fallback"
	"colod/internal/util/bounded"
	"colod/internal/util/termsafe"
	"colod/qmp"
	"colod/qmp/disk"
	"colod/qmp/disk/activitylog"
)

// The primary's host keeps an activity log of the regions that the VM writes. After a failure, only
// those regions have to be compared. This file starts the log and keeps it small, by rounds.
// docs/dev/resync.md has the steps. A session is one period of replication with the other host
// (session.go).
//
// A round is a numbered moment at which both hosts have flushed their images. A "trap" is a block
// node through which QEMU reports a write to colod before it carries the write out (package disk,
// activity.go). Each host notes the last round in its trail: its note of when its images were last
// equal to the other host's (trail.go). Without a trail, the next copy compares everything.

// A round makes the images of both hosts durably equal up to a moment, so that the activity log and
// the bitmaps can forget what was written before it.
const (
	// Rounds are at least roundPoll apart, and each takes faultDelay or more. So the log can exceed
	// activitylog.MostData by what the VM touches in that time.
	roundPoll = 5 * time.Second
	// After a round the log has to learn the VM's working set again, which costs some dozen syncs.
	// So a round is due only after roundAge, or when a log of more than roundSize has seen
	// roundWrites bytes of writes, or at activitylog.MostData. At that rate the learning is cheap,
	// so colod need not track which logged regions the VM still writes.
	roundAge    = 5 * time.Minute
	roundSize   = 64 << 20
	roundWrites = 256 << 20
	// After logTimeout the VM is protected without a log.
	logTimeout = time.Minute
	// faultDelay is longer than QEMU holds back the event of a failed write.
	faultDelay = 2 * time.Second
)

// logActivity starts the activity log of a session whose images are equal, and makes the first
// round.
func (k *Disks) logActivity(ctx context.Context, t platform.Turn, q *qmp.Monitor, s *Session) error {
	// This sync may take long. The steps after it do not, and the VM is unprotected until they end.
	if err := k.beginSync()(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	flush := func() error { return k.layout.FlushPrimary(ctx, disk.Directly(q), k.server()) }
	// Otherwise QEMU flushes when the log's block node (the trap) is put in, and the VM waits.
	if err := flush(); err != nil {
		return err
	}
	var once sync.Once // Do also holds back the other writes until endTrails has returned
	log, err := k.layout.LogActivity(ctx, q, s.Name, k.sock(s)+"l", func(err error) { once.Do(func() { k.endTrails(s, err) }) })
	k.activity.Store(log)
	if err != nil {
		return err
	}
	files := k.images()
	if err := errors.Join(flush(), s.sendRound(ctx, 1)); err != nil {
		return err
	}
	if err := k.saveRound(s, 1, true, files); err != nil {
		return err
	}
	k.Go(func() { k.runRounds(t.QEMU, s, log) })
	return nil
}

// IsLoggingWrite reports whether a write of the VM waits for the activity log in state_dir.
func (k *Disks) IsLoggingWrite() bool { return k.activity.Load().HoldsWrite() }

// endTrails is called before a write continues that could not be logged. The storage that has
// failed the log may not let the trail be removed either, so the secondary's host removes its own
// too.
func (k *Disks) endTrails(s *Session, cause error) {
	s.faulted.Store(true)
	fallback.NoWriteLog.Report(s.Ctx, cause.Error())
	s.isUnlogging.Store(true)
	defer s.isUnlogging.Store(false)
	var here sync.WaitGroup
	here.Go(func() { k.removeTrail() })
	defer here.Wait()
	ctx, cancel := context.WithTimeout(s.Ctx, 2*removalWait)
	defer cancel()
	if err := s.askSecondary(ctx, word{Unlogged: true}); err != nil && s.Ctx.Err() == nil {
		k.Log.Warn().Err(err).Msg("cannot report to the other host that the log of disk writes has failed")
	}
}

// server returns the socket of the NBD server of a primary's QEMU.
func (k *Disks) server() string { return qmp.Socket(k.VMDir, qmp.FileSnapshot) }

// runRounds keeps the log small until the session ends, on a goroutine of its own.
func (k *Disks) runRounds(qemu *platform.Running, s *Session, log *disk.Activity) {
	ctx, cancel := context.WithCancel(s.Ctx)
	defer cancel()
	defer context.AfterFunc(k.Ctx, cancel)()
	round, lastRoundAt, sentAtLastRound := uint64(1), time.Now(), s.Stream().Stats().Out
	for bounded.Sleep(ctx, roundPoll) == nil && !s.faulted.Load() {
		if !isRoundDue(log.Size(), s.Stream().Stats().Out-sentAtLastRound, time.Since(lastRoundAt)) {
			continue
		}
		err := k.stepper(qemu)(ctx, func(ctx context.Context, q disk.QMP) error {
			// Replacing the traps completes all writes and flushes both images while the VM waits.
			if err := k.settleWrites(ctx, s, q); err != nil {
				return err
			}
			round, lastRoundAt, sentAtLastRound = round+1, time.Now(), s.Stream().Stats().Out
			return log.BeginRound(ctx, q, round)
		})
		if err == nil {
			err = k.endRound(ctx, qemu, s, log, round)
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, platform.ErrQEMUBusy) {
			k.Log.Warn().Err(err).Msg("cannot shorten the log of disk writes; more will be compared after a takeover")
		}
	}
}

// isRoundDue decides from the log's size, and from the bytes written and the time passed since the
// last round.
func isRoundDue(size int64, written uint64, age time.Duration) bool {
	return size > 0 && age >= roundAge || size > roundSize && written >= roundWrites || size > activitylog.MostData
}

// endRound flushes the images of both hosts, waits for QEMU's late reports of failed writes, and
// notes the round in the trail. Only then may the log forget the earlier writes.
func (k *Disks) endRound(ctx context.Context, qemu *platform.Running, s *Session, log *disk.Activity, round uint64) error {
	do := k.stepper(qemu)
	files := k.images()
	if err := k.layout.FlushPrimary(ctx, do, k.server()); err != nil {
		return err
	}
	if err := s.sendRound(ctx, round); err != nil {
		return err
	}
	if err := bounded.Sleep(ctx, faultDelay); err != nil {
		return err
	}
	if err := k.saveRound(s, round, true, files); err != nil {
		return err
	}
	return log.EndRound(ctx, do, round)
}

// stepper returns a function that runs one step on a QEMU. Only one job at a time may work on QEMU,
// so each step waits up to verifyWait for its turn.
func (k *Disks) stepper(qemu *platform.Running) disk.Do {
	return func(ctx context.Context, step func(context.Context, disk.QMP) error) error {
		for limit := time.Now().Add(verifyWait); ; {
			err := k.Turns.Step(ctx, qemu, func(ctx context.Context, q *qmp.Monitor) error {
				if err := ctx.Err(); err != nil {
					return err
				}
				return step(ctx, q)
			})
			if !errors.Is(err, platform.ErrQEMUBusy) || time.Now().After(limit) || ctx.Err() != nil {
				return err
			}
		}
	}
}

// sendRound has the secondary's host flush its images and note a round. With 0 it only flushes.
func (s *Session) sendRound(ctx context.Context, round uint64) error {
	err := s.awaitWrites(ctx) // the request has a connection of its own, and could overtake them
	if err == nil {
		err = s.askSecondary(ctx, word{Round: round})
	}
	if err != nil {
		return fmt.Errorf("flush the other host's disks: %w", err)
	}
	return nil
}

// askSecondary sends one request to answerRound, and waits until it is done.
func (s *Session) askSecondary(ctx context.Context, request word) error {
	conn, err := s.connect(ctx, forRound)
	if err != nil {
		return err
	}
	t := newTalker(conn, s)
	defer t.close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	request.Clock = time.Now().UnixNano()
	if err := t.send(request); err != nil {
		return err
	}
	w, err := t.receive(2 * noteTimeout)
	if s.noteClock(w.Clock); err == nil && !w.Done {
		err = errors.New("the other host did not agree")
	}
	return err
}

// noteClock updates the lead of this host's clock over the other host's. sent is the time at which
// that host has sent a message, or 0 if the message has no time.
func (s *Session) noteClock(sent int64) {
	if sent != 0 {
		s.lead.Store(new(time.Now().UnixNano() - sent))
	}
}

// answerRound is the secondary's side of askSecondary.
func (k *Disks) answerRound(ctx context.Context, conn net.Conn, s *Session) error {
	t := newTalker(conn, s)
	defer t.close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	w, err := t.receive(noteTimeout)
	if err != nil {
		return err
	}
	s.noteClock(w.Clock)
	if w.Probe {
		return k.answerProbe(ctx, t, s)
	}
	if w.Reserve {
		return holdVerifySlot(t)
	}
	// The primary is about to write without a log, so the trail here would no longer be true.
	if w.Unlogged {
		s.faulted.Store(true)
		k.removeTrail()
		return t.send(word{Done: true})
	}
	files := k.images()
	// A round is noted only after the flush has succeeded.
	if err = k.writeOut(s.Ctx, s); err == nil && w.Round > 0 {
		err = k.saveRound(s, w.Round, false, files)
	}
	if err != nil {
		return t.send(word{Error: termsafe.Foreign(sentence(err))})
	}
	return t.send(word{Done: true, Clock: time.Now().UnixNano()})
}
