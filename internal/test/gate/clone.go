package main

import (
	"context"
	"io"
	"os"
	"os/exec"
	"regexp"
	"syscall"
)

// inClone runs its arguments in a fresh clone of a commit, so that no file of the checkout counts.
// Descriptor 3 ends with the gate, also if that is killed. Then the whole group of processes gets the
// signal on which tests clear up, and five minutes for that. Descriptor 4 keeps the next gate out till then.
const inClone = `set -eu
top=$1 commit=$2 dir=$(mktemp -d --tmpdir colod-gate.XXXXXX)
shift 2
trap 'cd /; rm -rf "$dir"' EXIT
if [[ $WATCHED ]]; then
	trap 'for _ in {1..300}; do pgrep -g $$ -r D,R,S >"$dir/left"; grep -qvx $$ "$dir/left" || break; sleep 1; done; exit 143' TERM
	{ read -r -u 3 || kill 0; } >&- 2>&- 4<&- &
fi
chmod 755 "$dir"
git clone -q --no-checkout "$top" "$dir/colod"
cd "$dir/colod"
git checkout -q --detach "$commit"
"$@" 3<&- 4<&-`

var ofMachine = regexp.MustCompile(`^(PATH|HOME|USER|SUDO_UID|LANG|TMPDIR|XDG_\w+|SSH_\w+|SSL_\w+|\w+_CA(_CERTS|_BUNDLE|INFO)|(?i:\w+_proxy|npm_config_\w+)|GO(ROOT|PATH|CACHE|MODCACHE|PROXY|SUMDB|NOSUMDB|TOOLCHAIN))=`)

// makeCommand passes on only those variables that describe the machine. Others could change what is
// tested, such as COLOD_PROGRAM or GOFLAGS.
func (g *gate) makeCommand(args ...string) *exec.Cmd {
	cmd := exec.Command("bash", append([]string{"-c", inClone, "gate", g.top, g.commit}, args...)...)
	for _, v := range os.Environ() {
		if ofMachine.MatchString(v) {
			cmd.Env = append(cmd.Env, v)
		}
	}
	cmd.Env = append(cmd.Env, "WATCHED=")
	return cmd
}

// runWatched runs a command in a clone until it ends, or ctx does.
func (g *gate) runWatched(ctx context.Context, out io.Writer, args ...string) error {
	watched, alive, err := os.Pipe()
	if err != nil {
		return err
	}
	defer watched.Close()
	defer alive.Close()
	defer context.AfterFunc(ctx, func() { alive.Close() })()
	cmd := g.makeCommand(args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(cmd.Env, "WATCHED=yes"), out, out
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{watched, g.lock}, &syscall.SysProcAttr{Setsid: true}
	return cmd.Run()
}
