// Package bounded has waits that end: for a time, for a condition, and for calls that nothing can
// interrupt, such as those to a disk that hangs.
package bounded

import (
	"context"
	"fmt"
	"time"
)

// Await returns the result of do, or the cause of ctx if that ends first. do then goes on by
// itself.
func Await[T any](ctx context.Context, do func() (T, error)) (none T, _ error) {
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = do()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// Limit is [Await] for a time.
func Limit(limit time.Duration, do func() error) error {
	ctx, cancel := context.WithTimeoutCause(context.Background(), limit, lateError(limit))
	defer cancel()
	_, err := Await(ctx, func() (any, error) { return nil, do() })
	return err
}

type lateError time.Duration

func (e lateError) Error() string { return fmt.Sprintf("no answer within %v", time.Duration(e)) }
