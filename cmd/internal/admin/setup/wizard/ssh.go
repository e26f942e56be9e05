package wizard

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"colod/cmd/internal/admin/setup"
)

// Commands for the shell of a machine that is set up over ssh. The code, which admits the machine
// to the site (setup.Code), is the first line of its input, because every user of both machines can
// read arguments. The witness needs no package of colod: the rest of the input is colod-witness,
// which installs itself, or this program, for as long as it runs.
const (
	hostScript    = `read -r code; command -v colod >/dev/null || exit 127; echo "$code" | colod setup - --yes`
	witnessScript = `read -r code; umask 077; d=$(mktemp -d) && cat >"$d/%[1]s" && chmod 700 "$d/%[1]s" && echo "$code" | "$d/%[1]s" setup - %[2]s; rc=$?; rm -rf "$d"; exit $rc`
)

// joinOverSSH runs setup with the code on another machine. ssh asks for passwords on the terminal.
func (w *Wizard) joinOverSSH(ctx context.Context, to string, code setup.Code) error {
	script := hostScript + w.formatName()
	var in io.Reader = strings.NewReader(code.String() + "\n")
	if code.Role == setup.Witness {
		path := "/proc/self/exe"
		if script = fmt.Sprintf(witnessScript, "colod", "--yes"+formatAddress(w.WitnessAddress)); w.WitnessProgram != "" {
			script, path = fmt.Sprintf(witnessScript, "colod-witness", formatAddress(w.witnessAddress)), w.WitnessProgram
		}
		program, err := os.Open(path)
		if err != nil {
			return err
		}
		defer program.Close()
		in = io.MultiReader(in, program)
	}
	w.printf("Setting up %s over ssh.", to)
	cmd := exec.CommandContext(ctx, "ssh", "--", to, script)
	cmd.Stdin = in
	r, pw := io.Pipe()
	cmd.Stdout, cmd.Stderr = pw, pw
	shown := make(chan struct{})
	go func() {
		defer close(shown)
		for lines := bufio.NewScanner(r); lines.Scan(); {
			w.printf("  %s: %s", to, lines.Text())
		}
		_, _ = io.Copy(io.Discard, r) // after a line that is too long
	}()
	err := cmd.Run()
	pw.Close()
	<-shown
	if exit := new(exec.ExitError); errors.As(err, &exit) && exit.ExitCode() == 127 {
		return fmt.Errorf("colod is not installed on %[1]s. Copy its package there (scp colod_VERSION_amd64.deb %[1]s:), install it as docs/getting-started.md shows, and run %[2]s again", to, w.nameCommand())
	}
	if exit := new(exec.ExitError); errors.As(err, &exit) && exit.ExitCode() == 126 && w.WitnessProgram != "" {
		return fmt.Errorf("%s cannot run %s: take the file for its processor (uname -m shows it)", to, w.WitnessProgram)
	}
	if err != nil {
		return fmt.Errorf("ssh %s: %w; correct what it reports, and run %s again", to, err, w.nameCommand())
	}
	return nil
}
