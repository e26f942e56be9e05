package cli

import (
	"context"
	"io"

	"colod/internal/exitcode"
)

// interruptible is a file whose Read fails after Ctrl-C. The signal only cancels the command's
// context, which would not stop code that reads a long file.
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
