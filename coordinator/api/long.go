package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"colod/internal/util/jsonl"
)

// long sends a request that takes long, and whose answer is a stream of JSON lines of type A. parts
// splits a line into progress (P), the result (R) and an error text. progress is called for each
// line of progress. cut is the error to return if the stream ends without a result or an error
// text.
func long[A, P, R any](ctx context.Context, c *Client, path string, req any, cut error, parts func(A) (*P, *R, string), progress func(P)) (*R, error) {
	resp, err := c.Open(ctx, http.MethodPost, path, req)
	if err != nil {
		return nil, err
	}
	return readLong(ctx, resp, cut, parts, progress)
}

// readLong reads and closes the answer to a request as [long] describes it.
func readLong[A, P, R any](ctx context.Context, resp *http.Response, cut error, parts func(A) (*P, *R, string), progress func(P)) (*R, error) {
	defer resp.Body.Close()
	for a, err := range jsonl.Read[A](resp.Body, MaxBody) {
		if ctx.Err() != nil {
			break
		}
		if errors.Is(err, ErrLostContact) {
			return nil, errOutcomeUnknown
		} else if err != nil {
			return nil, fmt.Errorf("%w: %w", cut, err)
		}
		so, result, problem := parts(a)
		switch {
		case problem != "":
			return nil, errors.New(problem)
		case result != nil:
			return result, nil
		case so != nil:
			progress(*so)
		}
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return nil, cut
}
