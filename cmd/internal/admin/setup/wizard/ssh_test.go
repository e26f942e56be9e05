package wizard

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/cmd/internal/admin/setup"
	"colod/internal/test/must"
)

// TestCodeOverSSH: the code is in no command line on either machine.
func TestCodeOverSSH(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("SEEN", dir)
	script := func(name, text string) string {
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text+"\n"), 0o700))
		return filepath.Join(dir, name)
	}
	script("ssh", `printf '%s\n' "$*" >"$SEEN/arguments"; exec sh -c "$3"`)
	const secret = "0123-4567-89ab-cdef-ghjk-mnpq-rstv-wxyz"
	for _, role := range []string{"host", "witness"} {
		program := script("colod", `echo "$*" >>"$SEEN/arguments"; cat >"$SEEN/input"`)
		code, err := setup.ParseCode(role + "@198.51.100.1/" + secret)
		must.OK(t, err)
		w := &Wizard{WitnessProgram: program, Out: io.Discard, witnessAddress: "198.51.100.3"}
		must.OK(t, w.joinOverSSH(t.Context(), "b", code))
		arguments, _ := os.ReadFile(dir + "/arguments")
		input, _ := os.ReadFile(dir + "/input")
		last := map[string]string{"host": " --yes\n", "witness": " --address 198.51.100.3\n"}[role]
		if strings.Contains(string(arguments), secret) || string(input) != code.String()+"\n" || !strings.HasSuffix(string(arguments), "\nsetup -"+last) {
			t.Errorf("%s: arguments %q, input %q", role, arguments, input)
		}
	}
}
