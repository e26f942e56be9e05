package cli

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
)

// otherHost is the host of the copy. Its configuration file belongs to its administrator, as that of this host does, so it is changed over ssh and not by colod's service.
type otherHost struct {
	node string
	ssh  string // host as ssh knows it
}

// findHost looks under which name ssh reaches the node.
func findHost(ctx context.Context, node, address, named string) (*otherHost, error) {
	names := []string{named}
	if named == "" {
		names = []string{node, address}
	}
	var errs []error
	for _, name := range names {
		h := &otherHost{node, name}
		_, err := h.run(ctx, nil, "true")
		if err == nil {
			return h, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("colod changes the configuration of node %s over ssh, which does not work: %w; allow it (ssh-copy-id root@%s), or name the host with --ssh", node, errors.Join(errs...), names[0])
}

// run runs a shell command on the host. Its error has the command's own words.
func (h *otherHost) run(ctx context.Context, in io.Reader, command string) ([]byte, error) {
	out, err := program(ctx, in, "ssh", "-o", "BatchMode=yes", "-o", "ConnectTimeout=10", "--", h.ssh, command)
	if err != nil {
		return out, fmt.Errorf("host %s: %w", h.ssh, err)
	}
	return out, nil
}

// config runs a command that changes the configuration there.
func (h *otherHost) config(ctx context.Context, entry, command string) (*configChange, error) {
	out, err := h.run(ctx, strings.NewReader(entry), "colod config "+command+" --json")
	var answer struct {
		configChange
		Error *struct {
			Message string `json:"message"`
		} `json:"error"`
	}
	switch bad := json.Unmarshal(out, &answer); {
	case bad == nil && answer.Error != nil && strings.Contains(answer.Error.Message, "unknown argument"):
		return nil, fmt.Errorf("colod on node %s is too old for this: install the release of this host there", h.node)
	case bad == nil && answer.Error != nil:
		return nil, fmt.Errorf("node %s: %s", h.node, answer.Error.Message)
	case err != nil:
		return nil, err
	case bad != nil:
		return nil, fmt.Errorf("host %s: read the answer of colod config: %w", h.ssh, bad)
	case answer.Node != h.node:
		return nil, fmt.Errorf("host %s is node %s, not %s: name the right host with --ssh", h.ssh, answer.Node, h.node)
	}
	return &answer.configChange, nil
}

func (h *otherHost) restart(ctx context.Context) error {
	_, err := h.run(ctx, nil, "systemctl restart colod")
	return err
}

// give copies a file to the same place there, for the service's user. A file that is there already stays, and must have the same
// content. One that has not come whole, as when the connection ends, is removed.
func (h *otherHost) give(ctx context.Context, f *os.File, path string) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	_, err = h.run(ctx, f, fmt.Sprintf(`set -e; umask 077; to=%s; dir=$(dirname "$to"); t=$(mktemp -p "$dir"); trap 'rm -f "$t"' EXIT; cat >"$t"
[ "$(stat -c %%s "$t")" = %d ] || { echo "$to has not come whole" >&2; exit 1; }
[ ! -e "$to" ] || { cmp -s "$t" "$to" && exit; echo "$to exists with other content: remove it if no guest uses it, or choose another name (--name)" >&2; exit 1; }
chown --reference="$dir" "$t"; mv -n "$t" "$to"`, shellWord(path), st.Size()))
	return err
}

// program runs one that Ctrl-C does not reach: colod decides what an interruption ends.
func program(ctx context.Context, in io.Reader, name string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdin = in
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return out, ctx.Err()
	}
	if text := strings.TrimSpace(said.String()); err != nil && text != "" {
		err = errors.New(strings.ReplaceAll(text, "\n", "; "))
	}
	if err != nil {
		return out, fmt.Errorf("%s: %w", name, err)
	}
	return out, nil
}
