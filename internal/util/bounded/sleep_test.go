package bounded

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// TestPollFor polls every 3 s, for at most 10 s.
func TestPollFor(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		doneAt, ctxEnd time.Duration
		failure, want  error
		took           time.Duration
	}{
		"at once":               {0, never, nil, nil, 0},
		"with an ended context": {0, 0, nil, nil, 0},
		"later":                 {4 * time.Second, never, nil, nil, 6 * time.Second},
		"during the last sleep": {11 * time.Second, never, nil, nil, 12 * time.Second},
		"late":                  {never, never, nil, ErrLate, 12 * time.Second},
		"the context ends":      {never, 4 * time.Second, nil, context.DeadlineExceeded, 4 * time.Second},
		"an error":              {never, never, io.EOF, io.EOF, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.ctxEnd)
			defer cancel()
			began := time.Now()
			err := PollFor(ctx, 10*time.Second, 3*time.Second, func() (bool, error) { return time.Since(began) >= c.doneAt, c.failure })
			if took := time.Since(began); !errors.Is(err, c.want) || took != c.took {
				t.Errorf("%s: %v after %v, want %v after %v", name, err, took, c.want, c.took)
			}
		})
	}
}
