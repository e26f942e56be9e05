package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/image"
	"colod/internal/test/must"
)

// inVM runs a command in the VM, and returns what it said. A login costs an emulated VM
// seconds, so the commands of a lab share one for as long as the VM knows it.
func inVM(t *testing.T, l *lab.Lab, command string) string {
	t.Helper()
	link := filepath.Join(l.Dir(), "ssh") // to the socket of the newest login
	ssh := func(ctx context.Context, socket string, args ...string) *exec.Cmd {
		return l.Command(ctx, lab.Client, slices.Concat([]string{"ssh", "-S", socket}, client.SSHArgs(l.SSHKey(), l.KnownHosts()), args)...)
	}
	const root, noLogin = "root@" + image.IPv4, "-oProxyCommand=false"

	// A VM that has booted refuses the old connection. One that was rolled back does not answer
	// on it.
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if ssh(ctx, link, noLogin, root, "true").Run() != nil {
		_ = ssh(t.Context(), link, "-O", "exit", root).Run() // it may have ended
		// A socket of its own, because the old login removes its one when it ends. The lab's end
		// ends the last one.
		socket := fmt.Sprint(link, time.Now().UnixMilli())
		if out, err := ssh(t.Context(), socket, "-M", "-N", "-oControlPersist=yes", root).CombinedOutput(); err != nil {
			t.Fatalf("log in for %s: %v: %s", command, err, out)
		}
		if err := os.Remove(link); !errors.Is(err, os.ErrNotExist) {
			must.OK(t, err)
		}
		must.OK(t, os.Symlink(socket, link))
	}
	out, err := ssh(t.Context(), link, noLogin, root, command).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
	return string(out)
}
