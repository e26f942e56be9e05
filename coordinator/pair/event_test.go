package pair

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"colod/coordinator/witness"
)

// TestSwapResult: only what a witness is sure of is won, lost or failed.
func TestSwapResult(t *testing.T) {
	r := witness.Record{VM: "g", Generation: 3, Primary: "a"}
	for _, c := range []struct {
		err  error
		want Outcome
	}{
		{nil, SwapWon},
		{fmt.Errorf("etcd: %w", witness.ErrLost), SwapLost},
		{fmt.Errorf("etcd: %w", witness.ErrUnknown), SwapUnknown},
		{fmt.Errorf("etcd: %w", context.DeadlineExceeded), SwapUnknown},
		{errors.New("refused"), SwapFailed},
	} {
		ev := SwapResult(7, r, c.err)
		told := c.want == SwapUnknown || c.want == SwapFailed
		if ev.Op != 7 || ev.Outcome != c.want || ev.Record != r || (ev.Err != "") != told {
			t.Errorf("%v: %+v, want %v", c.err, ev, c.want)
		}
	}
}
