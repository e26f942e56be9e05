// Package remote changes another node's host over ssh.
package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"colod/coordinator/api"
	"colod/internal/admin/configfile"
	"colod/internal/util/wiretext"
)

// Host is the host of another node. Its configuration file belongs to its administrator, so it is
// changed over ssh and not by colod's service.
type Host struct {
	Node string
	SSH  string // its name for ssh; empty if ssh cannot reach it
}

// FindHost finds the name by which ssh reaches a node: named if that is given, else the node's name
// or its address.
func FindHost(ctx context.Context, node, address, named string) (*Host, error) {
	names := []string{named}
	if named == "" {
		names = []string{node, address}
	}
	var errs []error
	for _, name := range names {
		h := &Host{node, name}
		_, err := h.Run(ctx, nil, "true")
		if err == nil {
			return h, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("colod changes the configuration of host %s over ssh, which does not work: %w; allow it (ssh-copy-id root@%s), or name the host with --ssh", node, errors.Join(errs...), names[0])
}

// Run runs a shell command on the host, and returns its output.
func (h *Host) Run(ctx context.Context, in io.Reader, command string) ([]byte, error) {
	out, err := RunProgram(ctx, in, "ssh", "-o", "BatchMode=yes", "-o", "ConnectTimeout=10", "--", h.SSH, command)
	if err != nil {
		return out, fmt.Errorf("host %s: %w", h.SSH, err)
	}
	return out, nil
}

// ChangeConfig runs "colod config COMMAND" on the host, with entry as its input.
func (h *Host) ChangeConfig(ctx context.Context, entry, command string) (*configfile.Change, error) {
	out, err := h.Run(ctx, strings.NewReader(entry), "colod config "+command+" --json")
	var answer struct {
		configfile.Change
		Error *struct {
			Message string `json:"message"`
		} `json:"error"`
	}
	switch bad := json.Unmarshal(out, &answer); {
	case bad == nil && answer.Error != nil && (strings.Contains(answer.Error.Message, wiretext.UnknownCommand) || strings.Contains(answer.Error.Message, wiretext.UnknownArgument)):
		return nil, fmt.Errorf("colod on host %s is too old for this: install the release of this host there", h.Node)
	case bad == nil && answer.Error != nil:
		return nil, fmt.Errorf("host %s: %s", h.Node, answer.Error.Message)
	case err != nil:
		return nil, err
	case bad != nil:
		return nil, fmt.Errorf("host %s: read the answer of colod config: %w", h.SSH, bad)
	case answer.Node != h.Node:
		return nil, fmt.Errorf("host %s is host %s, not %s: name the right host with --ssh", h.SSH, answer.Node, h.Node)
	}
	return &answer.Change, nil
}

// RestartDaemon restarts colod on the host.
func (h *Host) RestartDaemon(ctx context.Context) error {
	_, err := h.Run(ctx, nil, "systemctl restart colod")
	return err
}

// ReloadDaemon makes colod on the host apply its configuration file.
func (h *Host) ReloadDaemon(ctx context.Context) error {
	_, err := h.Run(ctx, nil, "systemctl reload colod")
	return err
}

// ListChanges reloads colod on the host, and returns what it has applied and what not.
func (h *Host) ListChanges(ctx context.Context) (*api.ReloadAnswer, error) {
	out, err := h.Run(ctx, nil, "colod reload --json") // it fails if a change is not applied
	var answer api.ReloadAnswer
	if json.Unmarshal(out, &answer) != nil || answer.File == "" {
		return nil, errors.Join(err, fmt.Errorf("host %s does not list its changes", h.SSH))
	}
	return &answer, nil
}

// CopyFile copies f to path on the host, for the owner of the directory. An existing file stays,
// and must have the same content. An incomplete copy is removed.
func (h *Host) CopyFile(ctx context.Context, f *os.File, path string) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	_, err = h.Run(ctx, f, fmt.Sprintf(`set -e; umask 077; to=%s; dir=$(dirname "$to"); t=$(mktemp -p "$dir"); trap 'rm -f "$t"' EXIT; cat >"$t"
[ "$(stat -c %%s "$t")" = %d ] || { echo "$to is incomplete" >&2; exit 1; }
[ ! -e "$to" ] || { cmp -s "$t" "$to" && exit; echo "$to exists with other content: remove it if no VM uses it, or choose another name (--name)" >&2; exit 1; }
chown --reference="$dir" "$t"; mv -n "$t" "$to"`, QuoteWord(path), st.Size()))
	return err
}

// RunProgram runs a local program in its own process group. Ctrl-C does not reach it there, so ctx
// alone decides what an interruption ends. The error is the program's standard error.
func RunProgram(ctx context.Context, in io.Reader, name string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdin = in
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return out, ctx.Err()
	}
	if text := strings.TrimSpace(stderr.String()); err != nil && text != "" {
		err = errors.New(strings.ReplaceAll(text, "\n", "; "))
	}
	if err != nil {
		return out, fmt.Errorf("%s: %w", name, err)
	}
	return out, nil
}

// QuoteWord quotes w for a POSIX shell, if that is needed.
func QuoteWord(w string) string {
	if w != "" && !strings.ContainsAny(w, " \t\n\"'`$&|;<>()*?[]{}\\#~!") {
		return w
	}
	return "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
}
