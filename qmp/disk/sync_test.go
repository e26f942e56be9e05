package disk

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
)

// TestCancelledComparisonIsNoWholeCopy: Start names a reason for a whole copy only if it has made
// one, because the status shows that reason for an hour.
func TestCancelledComparisonIsNoWholeCopy(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	here, there := net.Pipe()
	defer there.Close()
	go func() { // cancels once the comparison has begun
		_, _ = io.ReadFull(there, make([]byte, 1))
		cancel()
	}()
	done, err := withOneImage(t).Start(ctx, &fakeQEMU{}, Sync{Session: "s", Compare: &Compare{Conn: here}})
	if !errors.Is(err, context.Canceled) || done.Whole != nil {
		t.Errorf("%+v, %v", done, err)
	}
}
