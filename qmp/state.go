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

// A VM's state can be saved and loaded again: its memory and its devices' state, without the disks.
// To QEMU both are ordinary migrations, with colod at the other end. So QEMU needs no right to the
// file, and colod notices when there is no room for it.

// streamName is the name (getfd) by which QEMU knows its end of the stream.
const streamName = "colod-state"

// SaveState writes the VM's state to w, and returns how long the VM was paused. The VM runs
// meanwhile. It is paused only at the end, and the function still is called during that pause. Then
// the VM resumes, whatever the outcome.
//
// If colod ends meanwhile, the VM keeps running as well: QEMU sees to it when the stream breaks,
// and [Adopt] does if the VM is paused already.
func (v *QEMU) SaveState(ctx context.Context, w io.Writer, still func(context.Context) error) (paused time.Duration, err error) {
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

// saveTo returns when the VM is paused and w has all of its state.
func (v *QEMU) saveTo(ctx context.Context, w io.Writer) error {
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
			return werr // the write error is the cause
		}
		return err
	}
	return <-written
}

// awaitSaved follows the migration. A VM that changes its memory faster than it is written is
// paused when a quarter more than the whole memory has been written, which bounds the size of the
// file.
func (v *QEMU) awaitSaved(ctx context.Context) error {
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
			return fmt.Errorf("%w: %s", ErrQEMUDied, v.DeathReport())
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// goOn resumes the VM, and retries as long as QEMU needs, because nobody else would resume it.
func (v *QEMU) goOn(ctx context.Context) error {
	for {
		err := v.leaveColo()
		var no *Error
		if err == nil || errors.Is(err, ErrClosed) || errors.As(err, &no) && no.Cause == nil {
			return err
		}
		select {
		case <-v.Died():
			return errors.Join(ErrQEMUDied, err)
		case <-ctx.Done():
			return err
		case <-time.After(pollInterval):
		}
	}
}

// LoadState gives a QEMU the state that SaveState has written, and returns when the VM runs. QEMU
// must have been launched with [QEMUConfig.Loads]. After an error that QEMU is of no use.
func (v *QEMU) LoadState(ctx context.Context, r io.Reader) error {
	v.coloMu.Lock()
	defer v.coloMu.Unlock()
	err := v.loadFrom(ctx, r)
	if err == nil {
		v.endStream()
		return nil
	}
	select { // QEMU ends if it cannot load the state, and only its last messages say why. Its connections close before.
	case <-v.Exited():
		err = fmt.Errorf("%w: %s", ErrQEMUDied, v.DeathReport())
	case <-time.After(endTimeout):
	case <-ctx.Done():
	}
	return fmt.Errorf("load the VM's memory: %w", err)
}

// endTimeout is how long a QEMU that has closed its connections may take to end: it gives the VM's
// memory back first.
const endTimeout = 5 * time.Second

func (v *QEMU) loadFrom(ctx context.Context, r io.Reader) error {
	out, err := v.stream(ctx, false)
	if err != nil {
		return err
	}
	defer out.Close()
	// The host announces the VM's address, so QEMU must not.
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
	out.Close() // else QEMU would wait for the rest of a truncated file
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		m, err := v.QueryMigrate(ctx)
		switch {
		case err != nil:
			return err
		case m.Status == "completed":
			return v.goOn(ctx) // the VM is paused if it was paused when the end of its state was saved
		case m.Status == "failed":
			return errors.New(m.ErrorDesc)
		}
		select {
		case <-tick.C:
		case <-v.Died():
			return ErrQEMUDied
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// stream gives QEMU one end of a connection for the next migration, which is an ordinary one, and
// returns the other end.
func (v *QEMU) stream(ctx context.Context, slows bool) (net.Conn, error) {
	// MIGRATION events would be taken for somebody else's migration.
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

// endStream makes QEMU report somebody else's migrations again.
func (v *QEMU) endStream() {
	ctx, cancel := context.WithTimeout(context.Background(), defaultTimeout)
	defer cancel()
	_ = v.setCapabilities(ctx, false, true) // the next colod does it as well
}

// notePause records in the registry that this colod may have paused the VM and means to resume it.
// If colod dies, the next one resumes the VM.
func (v *QEMU) notePause(on bool) error {
	reg := v.reg
	if reg.Paused = on; v.cfg.RunDir == "" {
		return nil
	}
	return reg.write(v.cfg.RunDir)
}
