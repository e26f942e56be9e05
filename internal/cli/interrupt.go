package cli

import (
	"context"
	"errors"
	"io"
)

// errInterrupted is what commands without a daemon end with after Ctrl-C.
var errInterrupted = errors.New("interrupted")

// interruptible is a file whose reader Ctrl-C ends: the signal itself only ends the context.
type interruptible struct {
	io.ReadSeeker
	ctx context.Context
}

func (f *interruptible) Read(p []byte) (int, error) {
	if f.ctx.Err() != nil {
		return 0, errInterrupted
	}
	return f.ReadSeeker.Read(p)
}
