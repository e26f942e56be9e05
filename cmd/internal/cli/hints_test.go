package cli

import (
	"bytes"
	"strings"
	"testing"
)

func readAnswer(t *testing.T, line string) string {
	var said bytes.Buffer
	execute(t.Context(), "", strings.Fields(line), &said, &said)
	return said.String()
}

func TestSwitchesHaveNoValueInHelp(t *testing.T) {
	for _, command := range []string{"", "backup", "restore", "snapshot rollback", "lab up", "completion bash"} {
		help := readAnswer(t, command+" --help")
		if !strings.Contains(help, "--help  ") || strings.Contains(help, "true|false") || strings.Contains(help, "(default false)") {
			t.Errorf("colod %s --help:\n%s", command, help)
		}
	}
}

func TestGuessesLeadToCreateAndSetup(t *testing.T) {
	for guess, want := range map[string]string{
		"new web1": "colod create", "install web1": "colod create",
		"add web1": "colod protect", "host join c": "colod host add HOST", "join c": "colod host add HOST",
	} {
		if said := readAnswer(t, guess); !strings.Contains(said, want) {
			t.Errorf("colod %s: %s", guess, said)
		}
	}
}
