package qmp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// A guest's state can be saved and loaded again: its memory and what its devices know, without the
// disks. To QEMU both are ordinary migrations, with colod at the other end. So QEMU needs no right
// to the file, and colod notices when there is no room for it.

// streamName is what QEMU knows its end of the stream by.
const streamName = "colod-state"

// SaveState writes the guest's state to w, and returns how long the guest was paused. It runs
// meanwhile. Only in the end it is paused, and still is called. Then it runs on, whatever has come
// of that.
//
// If colod ends meanwhile, the guest runs on as well: QEMU sees to it when the stream breaks, and
// [Adopt] if the guest is paused already.
func (v *VM) SaveState(ctx context.Context, w io.Writer, still func(context.Context) error) (paused time.Duration, err error) {
	v.coloMu.Lock()
	defer v.coloMu.Unlock()
	fail := func(err error) (time.Duration, error) { return 0, fmt.Errorf("save the VM's memory: %w", err) }
	st, err := v.QueryStatus(ctx)
	if err != nil {
		return fail(err)
	}
	if c, err := v.QueryColo(ctx); err != nil || c.Mode != "none" || !st.Running {
		return fail(errors.Join(err, fmt.Errorf("the VM must run unprotected: it is %s, and in COLO %s", st.Status, c.Mode)))
	}
	if err := v.notePause(true); err != nil {
		return fail(err)
	}
	ev := v.Subscribe(0)
	defer ev.Close()
	if err = v.saveTo(ctx, w); err == nil {
		err = still(ctx)
	}
	if goes := v.goOn(context.Background()); goes != nil { // the next colod tries it again
		return fail(errors.Join(err, goes))
	}
	v.endStream()
	if err := errors.Join(err, v.notePause(false)); err != nil {
		return fail(err)
	}
	return stood(ev), nil
}

// stood is how long the VM was paused, by the events that have come.
func stood(ev *Subscription) time.Duration {
	var at time.Time
	for {
		select {
		case e, ok := <-ev.C:
			switch {
			case !ok:
				return 0
			case e.Name == EventStop:
				at = e.Time
			case e.Name == EventResume:
				return e.Time.Sub(at)
			}
		default:
			return 0
		}
	}
}

// saveTo returns when the guest is paused and w has all of it.
func (v *VM) saveTo(ctx context.Context, w io.Writer) error {
	params := throttleParameters(true)
	maps.Copy(params, map[string]any{"max-bandwidth": maxBandwidth, "downtime-limit": downtimeFirst})
	in, err := v.stream(ctx, true)
	if err == nil {
		defer in.Close()
		err = v.mon.Run(ctx, "migrate-set-parameters", params, nil)
	}
	if err == nil {
		err = v.mon.Run(ctx, "migrate", map[string]string{"uri": "fd:" + streamName}, nil)
	}
	if err != nil {
		return err
	}
	written := make(chan error, 1)
	go func() {
		_, err := io.Copy(w, in)
		in.Close() // QEMU has nobody to write to any more
		written <- err
	}()
	if err := v.awaitSaved(ctx); err != nil {
		in.Close()
		if werr := <-written; werr != nil && !errors.Is(werr, net.ErrClosed) {
			return werr // that is why
		}
		return err
	}
	return <-written
}

// awaitSaved follows the migration. A guest that changes its memory faster than it is written is
// paused when a quarter more than the whole memory has been written, which bounds the size of the
// file.
func (v *VM) awaitSaved(ctx context.Context) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	watch, paused := v.watchCopy(), false
	for {
		m, err := v.QueryMigrate(ctx)
		if err == nil {
			err = watch.saw(ctx, &m)
		}
		if c := &watch.last; err == nil && !paused && c.Total > 0 && c.Sent > c.Total/4*5 {
			paused = true
			err = v.Stop(ctx)
		}
		switch {
		case err != nil:
			return err
		case m.Status == "completed":
			return nil
		case m.Status == "failed", m.Status == "cancelled":
			return fmt.Errorf("migration %s: %s", m.Status, m.ErrorDesc)
		}
		select {
		case <-tick.C:
		case <-v.Died():
			return fmt.Errorf("%w: %s", ErrVMDied, v.DeathReport())
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// goOn has the guest run on, as long as that takes QEMU: nobody else sees to it.
func (v *VM) goOn(ctx context.Context) error {
	for {
		err := v.leaveColo()
		var no *Error
		if err == nil || errors.Is(err, ErrClosed) || errors.As(err, &no) && no.Cause == nil {
			return err
		}
		select {
		case <-v.Died():
			return errors.Join(ErrVMDied, err)
		case <-ctx.Done():
			return err
		case <-time.After(pollInterval):
		}
	}
}

// LoadState gives a VM the state that SaveState has written, and returns when its guest runs. The
// VM was launched with [VMConfig.Loads]. After an error it is of no use.
func (v *VM) LoadState(ctx context.Context, r io.Reader) error {
	v.coloMu.Lock()
	defer v.coloMu.Unlock()
	err := v.loadFrom(ctx, r)
	if err == nil {
		v.endStream()
		return nil
	}
	select { // QEMU ends if it cannot load the state, and only its last words say why. Its connections close before.
	case <-v.Exited():
		err = fmt.Errorf("%w: %s", ErrVMDied, v.DeathReport())
	case <-time.After(endTimeout):
	case <-ctx.Done():
	}
	return fmt.Errorf("load the VM's memory: %w", err)
}

// endTimeout is how long a QEMU may take to end that has closed its connections: it gives the
// guest's memory back first.
const endTimeout = 5 * time.Second

func (v *VM) loadFrom(ctx context.Context, r io.Reader) error {
	out, err := v.stream(ctx, false)
	if err != nil {
		return err
	}
	defer out.Close()
	// Its node announces the guest's address.
	if err := v.mon.Run(ctx, "migrate-set-parameters", map[string]int{"announce-rounds": 0}, nil); err != nil {
		return err
	}
	if err := v.mon.Run(ctx, "migrate-incoming", map[string]string{"uri": "fd:" + streamName}, nil); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { out.Close() })()
	if _, err := io.Copy(out, r); err != nil {
		return errors.Join(ctx.Err(), err)
	}
	out.Close() // QEMU waits for what is missing of a file that is not whole
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		m, err := v.QueryMigrate(ctx)
		switch {
		case err != nil:
			return err
		case m.Status == "completed":
			return v.goOn(ctx) // it is paused if it was when the end of its state was saved
		case m.Status == "failed":
			return errors.New(m.ErrorDesc)
		}
		select {
		case <-tick.C:
		case <-v.Died():
			return ErrVMDied
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// stream gives QEMU one end of a connection for the next migration, which is an ordinary one, and
// returns the other end.
func (v *VM) stream(ctx context.Context, slows bool) (net.Conn, error) {
	// MIGRATION events would tell of somebody else's migration.
	if err := v.setCapability(ctx, capability{"x-colo", false}, capability{"return-path", false}, capability{"events", false}, capability{"auto-converge", slows}); err != nil {
		return nil, err
	}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), streamName), os.NewFile(uintptr(fds[1]), streamName)
	defer ours.Close() // duplicates are used
	defer theirs.Close()
	if err := v.give(theirs); err != nil {
		return nil, err
	}
	if err := v.mon.Run(ctx, "getfd", map[string]string{"fdname": streamName}, nil); err != nil {
		return nil, err
	}
	return net.FileConn(ours)
}

// endStream makes QEMU tell of somebody else's migrations again.
func (v *VM) endStream() {
	ctx, cancel := context.WithTimeout(context.Background(), defaultTimeout)
	defer cancel()
	_ = v.setCapabilities(ctx, false, true) // the next colod does it as well
}

// notePause tells the next colod that the guest may be paused by this one, which was to have it run
// on.
func (v *VM) notePause(on bool) error {
	reg := v.reg
	if reg.Paused = on; v.cfg.RunDir == "" {
		return nil
	}
	return reg.write(v.cfg.RunDir)
}
