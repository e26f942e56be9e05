package cli

import (
	"testing"

	"colod/coordinator/pair"
)

// TestErrorsNameTheCommand: an error begins with a command that exists under its own name, not with
// the API's older word for it.
func TestErrorsNameTheCommand(t *testing.T) {
	names := map[string]bool{}
	for _, cmd := range (&cli{}).rootCommand().Commands() {
		names[cmd.Name()] = !cmd.Hidden
	}
	for _, op := range []pair.Op{pair.OpPause, pair.OpCont, pair.OpReboot, pair.OpStart, pair.OpDelete, pair.OpMigrate, pair.OpStop, pair.OpSwitchover} {
		if !names[typed(op)] {
			t.Errorf("%s is reported as %q, which is no command", op, typed(op))
		}
	}
}
