package witness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"colod/internal/util/atomicfile"
)

// This file lets the witness store the site's description, which has the settings that all hosts
// share. It has the interface, and its implementation for File, the witness in a directory
// (file.go).

// SiteKeeper is a witness that also orders the changes of the site's description. The witness
// treats the description as opaque bytes.
type SiteKeeper interface {
	// ReadSite returns the description, or nothing if there is none.
	ReadSite(ctx context.Context) ([]byte, error)
	// SwapSite replaces prev by next, and returns the description that is current afterwards. That
	// is not next if another host was faster, before this swap or after it. After an error,
	// [Unknown] tells whether the swap may have happened.
	SwapSite(ctx context.Context, prev, next []byte) ([]byte, error)
}

func (f *File) sitePath() string { return filepath.Join(f.dir, "site.description") }

// ReadSite implements SiteKeeper.
func (f *File) ReadSite(context.Context) ([]byte, error) {
	if err := f.identify(); err != nil {
		return nil, err
	}
	data, err := os.ReadFile(f.sitePath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// SwapSite implements SiteKeeper.
func (f *File) SwapSite(ctx context.Context, prev, next []byte) ([]byte, error) {
	unlock, err := lock(ctx, f.sitePath()+".lock")
	if err != nil {
		return nil, err
	}
	defer unlock()
	if now, err := f.ReadSite(ctx); err != nil || !bytes.Equal(now, prev) {
		return now, err
	}
	if err = atomicfile.Replace(f.sitePath(), next); errors.Is(err, atomicfile.ErrUnsynced) {
		err = fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	return next, err
}
