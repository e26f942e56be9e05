package witness

import (
	"context"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"colod/internal/util/atomicfile"
)

// This file stores the signs of the roll call (package rollcall) in File, the witness in a
// directory. Two hosts that miss each other's heartbeats write such signs to find out whether the
// other host is alive.

// ExchangeSigns implements Witness. It writes the sign of life of host from for host to, and
// returns the last sign in the opposite direction, or nil if there is none.
func (f *File) ExchangeSigns(_ context.Context, from, to string, sign []byte) ([]byte, error) {
	locate := func(from, to string) string { return filepath.Join(f.dir, url.PathEscape(from+"@"+to)+".sign") }
	if err := f.identify(); err != nil {
		return nil, err
	}
	if err := atomicfile.ReplaceQuick(locate(from, to), sign); err != nil {
		return nil, err
	}
	theirs, err := os.ReadFile(locate(to, from))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return theirs, err
}
