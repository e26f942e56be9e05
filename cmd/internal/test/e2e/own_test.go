package e2e

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
)

// TestOwnThatCannotStart: an administrator learns at once why a VM does not start, and after Ctrl-C
// that nothing is left.
func TestOwnThatCannotStart(t *testing.T) {
	beside(t)
	image := filepath.Join(t.TempDir(), "web1.img")
	if err := os.WriteFile(image, []byte(strings.Repeat("no boot sector. ", 1<<17)), 0o600); err != nil {
		t.Fatal(err)
	}
	opt := lab.Options{Name: labName("own"), Program: program, Own: &lab.Own{Image: image}, Memory: "60T"} // more than any host has
	began := time.Now()
	if _, err := lab.Up(t.Context(), opt); err == nil || !strings.HasPrefix(err.Error(), "the VM cannot be started: ") || time.Since(began) > time.Minute {
		t.Errorf("after %.0f s: %v", time.Since(began).Seconds(), err)
	}

	cmd := exec.Command(program, "lab", "--name", opt.Name, "up", "--image", image)
	out, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	last := ""
	for lines := bufio.NewScanner(out); lines.Scan(); last = lines.Text() {
		if strings.Contains(lines.Text(), "starting colod") {
			if err := cmd.Process.Signal(os.Interrupt); err != nil {
				t.Error(err)
			}
		}
	}
	var exit *exec.ExitError
	if err := cmd.Wait(); !errors.As(err, &exit) || last != "colod: interrupted; the lab is removed" {
		t.Errorf("interrupted: %v, %q", err, last)
	}
	if left := lab.Leaks(opt.Name); len(left) > 0 {
		t.Errorf("left: %q", left)
	}
}
