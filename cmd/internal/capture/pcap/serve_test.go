package pcap

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"colod/compare"
	"colod/compare/recording"
	"colod/internal/frame"
	"colod/internal/test/must"
)

// TestInterruptedConversion: a conversion that is interrupted leaves no half of a file; one that is
// not writes all frames.
func TestInterruptedConversion(t *testing.T) {
	dir := t.TempDir()
	from, to := filepath.Join(dir, "x.rec"), filepath.Join(dir, "x.pcapng")
	out, err := os.Create(from)
	must.OK(t, err)
	w := recording.NewWriter(recording.Header{VM: "g"}, compare.Config{}, nil, 0, 0)
	for i := range int64(3) {
		w.Input(i, make([]byte, frame.VnetLen+60))
	}
	ended, end := context.WithCancel(t.Context())
	end()
	must.OK(t, errors.Join(w.Stream(ended, out, func() error { return nil }, func() (bool, error) { return true, nil }), out.Close()))
	if _, err := convert(ended, from, to); !errors.Is(err, context.Canceled) {
		t.Errorf("interrupted: %v", err)
	}
	if _, err := os.Stat(to); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("interrupted, and %s is left: %v", to, err)
	}
	if done, err := convert(t.Context(), from, to); err != nil || done.Frames != 3 || !done.Whole {
		t.Errorf("%+v, %v", done, err)
	}
}
