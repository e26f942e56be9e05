package relay

import (
	"context"
	"io"

	"colod/internal/fallback"
	"colod/qmp/relay/differ"
	"colod/qmp/relay/internal/zeros"
)

// This file writes the forward stream, which is the primary's state, to the secondary's QEMU.
// Package dialect translates an older QEMU's stream for QEMU 11. Package zeros removes from the
// first copy of the memory those pages that are zero in both copies.

const pageSize = 4096

// CopyMemory is the main memory of the secondary.
type CopyMemory interface {
	differ.Gatherer
	Name() string // as QEMU's stream has it
	// Touched has one bit per page, which is set unless the page is known to hold zeros.
	Touched() ([]uint64, error)
}

// openZeroFilter prepares the secondary's relay to leave zeros out of the first copy, if it can
// tell which pages the VM has never touched. If it cannot, or the filter gives up, that is reported
// to ctx.
func (r *Relay) openZeroFilter(ctx context.Context) {
	m := r.opt.CopyMemory
	if m == nil {
		return
	}
	touched, err := m.Touched()
	if err != nil {
		fallback.UntouchedCopied.Report(ctx, err.Error())
		return
	}
	r.zeros = zeros.New(m.Name(), touched)
	r.onUnknown = func(part string) { fallback.UnknownStream.Report(ctx, "it contains "+part) }
}

// filtering reports whether the next bytes of the forward stream must pass deliver, and cannot be
// spliced.
func (r *Relay) filtering() bool { return !r.dialect.Done() || !r.zeros.Done() }

// deliver writes the next bytes of the forward stream to the secondary's QEMU.
func (r *Relay) deliver(qemu io.Writer, b []byte) error {
	b = r.dialect.Forward(b)
	if !r.zeros.Done() {
		r.filtered = r.zeros.Append(r.filtered[:0], b)
		r.untouched.Store(r.zeros.Dropped())
		if part := r.zeros.Unknown(); part != "" {
			r.onUnknown(part)
		}
		if b = r.filtered; len(b) == 0 {
			return nil
		}
	}
	r.writing.Add(1)
	defer r.writing.Add(-1)
	_, err := qemu.Write(b)
	return err
}
