package lab

import (
	"io"
	"strings"
	"testing"
)

func TestShowRefusesAnUnknownKindOfStep(t *testing.T) {
	cmd := tortureCommand(new(string))
	cmd.SetArgs([]string{"--show", "1", "--only", "nonsense"})
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	if err := cmd.Execute(); err == nil || !strings.Contains(err.Error(), "no kind of step") {
		t.Errorf("got %v", err)
	}
}
