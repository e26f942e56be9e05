package driver

import (
	"errors"
	"testing"
)

// TestResultWaitsForACheckpoint: each letter of a story is what the next request for a checkpoint
// finds: it is done (d) or refused (r), the VM becomes unprotected (u), or another host takes it (t).
func TestResultWaitsForACheckpoint(t *testing.T) {
	for story, want := range map[string]error{"dd": nil, "rdrd": nil, "ru": nil, "rt": errPrimaryLeft, "dt": errPrimaryLeft} {
		var last byte
		rest := story
		err := awaitCovered(t.Context(), func() (bool, bool, error) { return last != 't', last == 'u', nil }, func() error {
			if last, rest = rest[0], rest[1:]; last != 'd' {
				return errors.New("no checkpoint")
			}
			return nil
		})
		if !errors.Is(err, want) || rest != "" {
			t.Errorf("%s: %v before %q, want %v at the end", story, err, rest, want)
		}
	}
}
