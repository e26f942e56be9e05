package backup

import (
	"testing"

	"github.com/rs/zerolog"

	"colod/internal/test/stored"
)

func TestStoredOutcome(t *testing.T) {
	f := stored.Copy(t, "a/backups/guest")
	k := &Backups{Options: Options{OutcomePath: f.Path, Log: zerolog.Nop()}}
	k.LoadOutcome()
	f.CheckWhole(t, k.outcome.Load())
}
