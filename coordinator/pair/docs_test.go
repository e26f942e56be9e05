package pair

import (
	"flag"
	"testing"

	"colod/internal/test/generated"
)

var update = flag.Bool("update", false, "write the table of states in docs/reference/verdicts.md")

// TestStatesTable: the reference has all states of the code.
func TestStatesTable(t *testing.T) {
	generated.CheckPart(t, "../../docs/reference/verdicts.md", "states", FormatStates(), *update)
	if len(meanings) != len(stateNames) {
		t.Errorf("%d states have a meaning, there are %d", len(meanings), len(stateNames))
	}
}
