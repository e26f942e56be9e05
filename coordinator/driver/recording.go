package driver

import (
	"context"
	"fmt"
	"io"
	"time"

	"colod/compare"
	"colod/compare/recording"
)

// This file records the input of a VM's comparison, for colod replay. Reports (reports.go) is the
// driver's part for one VM's divergences. Its Payload is the setting that limits how much of the
// VM's data may be stored, and can forbid a recording.

// observeTimeout limits each request to the data path.
const observeTimeout = 10 * time.Second

// Record records the input and the decisions of the VM's comparison, until length has passed or ctx
// ends. mac selects the network card of a VM that has several. Once the recording has begun, Record
// calls begin for the place to write to. An error means that the recording has not begun.
func (r *Reports) Record(ctx context.Context, mac string, length time.Duration, begin func() (w io.Writer, flush func() error)) error {
	if err := r.Payload.Recording(); err != nil {
		return fmt.Errorf("record VM %s: %w", r.VMConfig.Name, err)
	}
	l, err := r.Cards.ByMAC(mac)
	if err != nil {
		return err
	}
	if !r.recording.CompareAndSwap(false, true) {
		return fmt.Errorf("VM %s is being recorded already", r.VMConfig.Name)
	}
	defer r.recording.Store(false)
	octx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	var rec *recording.Writer
	err = l.Observe(octx, func(cfg compare.Config, state []byte, mono, real int64) compare.Observer {
		rec = recording.NewWriter(recording.Header{Host: r.HostConfig.Node, VM: r.VMConfig.Name}, cfg, state, mono, real)
		return rec
	})
	if err != nil {
		return fmt.Errorf("record VM %s: %w; only the primary's host of a protected VM can record", r.VMConfig.Name, err)
	}
	w, flush := begin()
	end, stop := context.WithTimeout(ctx, length)
	defer stop()
	detach := func() (bool, error) {
		ctx, cancel := context.WithTimeout(context.Background(), observeTimeout)
		defer cancel()
		return l.Unobserve(ctx, rec)
	}
	if err := rec.Stream(end, w, flush, detach); err != nil {
		r.Log.Warn().Err(err).Msg("recording ended early")
	}
	return nil
}
