package setup

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"testing"

	"colod/internal/test/must"
)

const typedCode = "host@198.51.100.1/0123-4567-89ab-cdef-ghjk-mnpq-rstv-wxyz"

// TestReadCode runs again in a process that has the code as an argument.
func TestReadCode(t *testing.T) {
	if last := os.Args[len(os.Args)-1]; last == typedCode {
		code, err := ReadCode(last, nil)
		must.OK(t, err)
		shown, err := os.ReadFile("/proc/self/cmdline")
		if err != nil || strings.Contains(string(shown), "wxyz") || code.String() != typedCode {
			t.Errorf("code %s, others see %q, %v", code, shown, err)
		}
		return
	}
	if out, err := exec.Command(os.Args[0], "-test.run=^TestReadCode$", typedCode).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	for _, input := range []string{typedCode, "\ufeff" + typedCode + "\r\nan answer\n"} {
		if code, err := ReadCode("-", bufio.NewReader(strings.NewReader(input))); err != nil || code.String() != typedCode {
			t.Errorf("%q: %s, %v", input, code, err)
		}
	}
}
