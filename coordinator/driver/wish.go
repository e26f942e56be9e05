package driver

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"colod/coordinator/driver/storage"
	"colod/coordinator/pair"
	"colod/coordinator/pair/restart"
	"colod/internal/util/statefile"
)

// This file stores a wish, and carries it out. A wish is a request to restart the VM. All hosts of
// the VM store it, so that a surviving host completes the restart if another host fails meanwhile
// (package restart).
//
// The pair machine decides each step (pair/wish.go), and reports it as a view with a phase: Ending
// while the VM is being shut down, Off when a start is to follow, and Due when this host is to
// start the VM now. A wish with the Stage 0 is none. A rollback is a restart from the disks of a
// snapshot or backup. The loop is the one goroutine that runs the pair machine, which makes all
// decisions for the VM (loop.go).

const wishKind = "colod-wish-1"

// startRetry is the wait before the next attempt, after the start for a wish has failed.
const startRetry = 2 * time.Second

// keptWish is the content of the wish's file. Since is by this host's clock, so the hosts' clocks
// may differ.
type keptWish struct {
	Wish  restart.Wish `json:"wish"`
	Since time.Time    `json:"since"`
}

// wisher stores the pair machine's wish, updates it as time passes, and starts the VM when the pair
// machine says that the start is due.
type wisher struct {
	d       *Driver
	startVM func(context.Context) error // see Options.StartVM
	wake    chan struct{}
	kept    keptWish // what is in the file, or will be; loop only

	mu       sync.Mutex
	progress restart.Progress
}

// open gives the pair machine the wish that the previous run of colod has stored. It is called
// before the loop begins. Without a usable file, the other hosts and the ownership record still
// know of a restart.
func (w *wisher) open(d *Driver, startVM func(context.Context) error) {
	w.d, w.startVM, w.wake, w.progress.Phase = d, startVM, make(chan struct{}, 1), restart.Unknown
	err := statefile.Read(filepath.Join(d.state, "wish"), wishKind, &w.kept)
	if err = errors.Join(err, w.kept.Wish.Check()); err != nil {
		if w.kept = (keptWish{}); !errors.Is(err, fs.ErrNotExist) {
			d.log.Warn().Err(err).Msg("this host does not know whether the VM was being restarted")
		}
	}
	d.post(pair.Wished{View: restart.View{Wish: w.kept.Wish.Age(time.Since(w.kept.Since))}})
}

func (w *wisher) write(k keptWish) {
	path := filepath.Join(w.d.state, "wish")
	var err error
	if k.Wish.Stage == 0 {
		err = statefile.Remove(path)
	} else {
		err = statefile.Write(path, wishKind, k)
	}
	if err != nil {
		w.d.log.Warn().Err(err).Msg("if colod ends now, only the other hosts and the witness know of the VM's restart")
	}
}

// ReadWish returns where a restart of the VM stands on this host.
func (d *Driver) ReadWish() restart.Progress {
	d.wisher.mu.Lock()
	defer d.wisher.mu.Unlock()
	p := d.wisher.progress
	p.RollsBack = storage.IsRollingBack(&d.disks)
	return p
}

func (w *wisher) update(change func(*restart.Progress)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.progress)
}

// StoreWish stores a wish, and then gives it to the pair machine unless may returns an error. may
// runs on the loop.
func (d *Driver) StoreWish(ctx context.Context, x restart.Wish, may func(*pair.Machine) error) (refused error) {
	w, now := &d.wisher, time.Now()
	// The revision must exceed that of the present wish, even if this host's clock is behind.
	x.Rev, x.Host, x.Generation = max(d.ReadWish().Wish.Rev+1, uint64(now.UnixMilli())), d.host, d.LastRecord().Generation
	// The error is ignored, because a disk that hangs must not prevent a restart.
	_ = d.workers.disk.queue(func() { w.write(keptWish{x, now}) }).await(d.witnessLimit)
	var err error
	defer d.loop.box.post(func() { // the file must not keep a wish that was refused
		k := w.kept
		d.workers.disk.do(func() { w.write(k) })
	})
	if loopErr := d.loop.callIn(ctx, func() {
		if err = may(d.loop.machine); err == nil {
			x.Generation = d.loop.machine.Record().Generation
			w.update(func(p *restart.Progress) { p.Failure = "" })
			d.step(pair.Tick{Now: d.loop.now()})
			d.step(pair.Wished{View: restart.View{Wish: x}})
		}
	}); loopErr != nil {
		return loopErr
	}
	return err
}

// age tells the pair machine if the time that has passed changes the wish. It is called on the
// loop, before each tick.
func (w *wisher) age() {
	if x := w.kept.Wish; x.IsOpen() && x.Age(time.Since(w.kept.Since)) != x {
		w.d.step(pair.Wished{View: restart.View{Wish: x.Age(time.Since(w.kept.Since))}})
	}
}

// follow carries out pair.Wished: it saves a changed wish, and wakes run.
func (w *wisher) follow(v restart.View) {
	if v.Wish != w.kept.Wish {
		if v.Wish.Rev != w.kept.Wish.Rev {
			w.kept.Since = time.Now()
		}
		w.kept.Wish = v.Wish
		k := w.kept
		w.d.workers.disk.do(func() { w.write(k) })
	}
	w.update(func(p *restart.Progress) {
		if p.View = v; v.Phase == restart.Ending {
			p.Failure = ""
		}
	})
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// run starts the VM whenever that is due, until the driver ends.
func (w *wisher) run() {
	d := w.d
	for d.ctx.Err() == nil {
		var before restart.Progress
		w.update(func(p *restart.Progress) { before, p.Starting = *p, p.Phase == restart.Due })
		wake, retry := w.wake, (<-chan time.Time)(nil)
		if before.Phase == restart.Due {
			failure := pair.Why(w.start(before.Why))
			w.update(func(p *restart.Progress) { p.Starting, p.Failure = false, failure })
			if failure != "" && d.ctx.Err() == nil {
				wake, retry = nil, time.After(startRetry)
				d.post(pair.Wished{View: restart.View{HasFailed: true}})
			}
			// Report each new reason for a failure once, and only while the restart is still
			// wanted.
			if retry != nil && failure != before.Failure && d.ReadWish().Phase != restart.None {
				d.loop.box.post(func() { d.say("the VM is off after " + before.Why + ", and colod keeps trying: " + failure) })
			}
		}
		select {
		case <-d.ctx.Done():
		case <-wake:
		case <-retry:
		}
	}
}

// start makes one attempt to start the VM. After a rollback, pending settings are not applied,
// because a snapshot's memory needs the present ones.
func (w *wisher) start(why string) error {
	if !restart.IsRollback(why) {
		return w.startVM(w.d.ctx)
	}
	// The new generation ID is stored first, so that no start finds the images exchanged without it.
	if storage.IsRollingBack(&w.d.disks) {
		if err := w.d.renewGenerationID(); err != nil {
			return err
		}
	}
	// After a rollback, ExchangeImages gives the VM the rollback's images. The start is then
	// forced, because a person has chosen those images and their history does not count.
	return w.d.Ask(w.d.ctx, pair.Ask{Op: pair.OpStart, Wished: true, Force: storage.ExchangeImages(&w.d.disks, why)})
}
