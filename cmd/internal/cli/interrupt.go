package cli

import (
	"context"
	"io"

	"colod/internal/exitcode"
)

// interruptible is a file whose reader Ctrl-C ends: the signal itself only ends the context.
type interruptible struct {
	io.ReadSeeker
	ctx context.Context
}

func (f *interruptible) Read(p []byte) (int, error) {
	if f.ctx.Err() != nil {
		return 0, exitcode.ErrInterrupted
	}
	return f.ReadSeeker.Read(p)
}
