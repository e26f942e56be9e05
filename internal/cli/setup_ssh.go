package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"colod/internal/admin/setup"
)

// readsCode is in the help of programs that read the code from standard input.
const readsCode = "- in place of CODE"

// Commands for the shell of a machine that is set up over ssh. The code is the first line of its
// input, because every user of both machines can read arguments. Only earlier releases get it as
// one. The witness needs no package of colod: the rest of the input is colod-witness, which installs
// itself, or this program, for as long as it runs.
const (
	withCode = `read -r code; join() { p=$1; shift; if "$p" setup --help 2>&1 </dev/null | grep -q -e '` + readsCode + `'; ` +
		`then echo "$code" | "$p" setup - "$@"; else "$p" setup "$code" "$@"; fi; }; `
	onHost    = withCode + `command -v colod >/dev/null || exit 127; join colod --yes`
	onWitness = withCode + `umask 077; d=$(mktemp -d) && cat >"$d/%[1]s" && chmod 700 "$d/%[1]s" && join "$d/%[1]s" %[2]s; rc=$?; rm -rf "$d"; exit $rc`
)

// overSSH types the line on the other machine. ssh asks for passwords on the terminal.
func (s *setting) overSSH(ctx context.Context, to string, code setup.Code) error {
	script := onHost
	var in io.Reader = strings.NewReader(code.String() + "\n")
	if code.Role == setup.Witness {
		path := "/proc/self/exe"
		if script = fmt.Sprintf(onWitness, "colod", "--yes"); s.witnessProgram != "" {
			script, path = fmt.Sprintf(onWitness, "colod-witness", strings.TrimPrefix(s.ownEtcd(code), code.String())), s.witnessProgram
		}
		program, err := os.Open(path)
		if err != nil {
			return err
		}
		defer program.Close()
		in = io.MultiReader(in, program)
	}
	s.say("Setting up %s over ssh.", to)
	cmd := exec.CommandContext(ctx, "ssh", "--", to, script)
	cmd.Stdin = in
	r, w := io.Pipe()
	cmd.Stdout, cmd.Stderr = w, w
	shown := make(chan struct{})
	go func() {
		defer close(shown)
		for lines := bufio.NewScanner(r); lines.Scan(); {
			s.say("  %s: %s", to, lines.Text())
		}
		_, _ = io.Copy(io.Discard, r) // after a line that is too long
	}()
	err := cmd.Run()
	w.Close()
	<-shown
	if exit := new(exec.ExitError); errors.As(err, &exit) && exit.ExitCode() == 127 {
		return fmt.Errorf("colod is not installed on %[1]s. Copy its package there (scp colod_VERSION_amd64.deb %[1]s:), install it as docs/getting-started.md shows, and run colod setup again", to)
	}
	if exit := new(exec.ExitError); errors.As(err, &exit) && exit.ExitCode() == 126 && s.witnessProgram != "" {
		return fmt.Errorf("%s cannot run %s: take the file for its processor (uname -m shows it)", to, s.witnessProgram)
	}
	if err != nil {
		return fmt.Errorf("ssh %s: %w; correct what it reports, and run colod setup again", to, err)
	}
	return nil
}
