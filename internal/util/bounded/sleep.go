package bounded

import (
	"context"
	"errors"
	"time"
)

// This file waits for a time or for a condition, unless a context ends first. A wait that a channel
// can end too is a select.

// Sleep waits for d, or until ctx ends. It returns the error of ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// Poll calls done until that returns true or an error, and sleeps for every between the calls. It
// returns the error of done, or that of ctx. done is called at least once.
func Poll(ctx context.Context, every time.Duration, done func() (bool, error)) error {
	for {
		if isDone, err := done(); isDone || err != nil {
			return err
		}
		if err := Sleep(ctx, every); err != nil {
			return err
		}
	}
}

// ErrLate is the error of [PollFor] when its limit has passed.
var ErrLate = errors.New("the time limit has passed")

// PollFor is [Poll], but returns [ErrLate] if done returns false after limit. Unlike a context with
// a deadline, it calls done once more if the limit passes during a sleep.
func PollFor(ctx context.Context, limit, every time.Duration, done func() (bool, error)) error {
	end := time.Now().Add(limit)
	return Poll(ctx, every, func() (bool, error) {
		isDone, err := done()
		if !isDone && err == nil && time.Now().After(end) {
			err = ErrLate
		}
		return isDone, err
	})
}
