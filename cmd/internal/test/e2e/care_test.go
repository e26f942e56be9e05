package e2e

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/cmd/internal/admin/backup"
	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestCare: what an administrator does with a running VM, in one lab: backups that are read back,
// one that is interrupted, and one in whose middle the VM is taken over. Each backup that succeeds
// is based on the one before, also after the takeover. Then the VM's screen and keyboard are used
// from the web page.
func TestCare(t *testing.T) {
	beside(t)
	l := up(t, "care", lab.Options{Disk: "64M", NoRestart: true, Screen: true, MoreDisks: []lab.Disk{{Size: "32M", Kind: "replicated"}}})
	// Each number is on the first disk before it is on the second, and on the second before the
	// next one is on the first.
	inVM(t, l, "mkdir -p /mnt && mount /dev/vdb /mnt && touch /data/log /mnt/log && dd if=/dev/urandom of=/mnt/bulk bs=64k count=128 && sync")
	inVM(t, l, "(n=0; while :; do n=$((n+1)); echo $n >> /data/log; sync; echo $n >> /mnt/log; sync; done) </dev/null >/dev/null 2>&1 & echo $! > /writer")
	inVM(t, l, "while [ $(wc -l < /mnt/log) -lt 2 ]; do sleep 0.1; done")
	defer func() {
		if t.Failed() {
			t.Logf("logs of the nodes:\n%s", l.Logs(60))
		}
	}()
	dir := t.TempDir()
	before := status(t, l)
	var last string
	var whole int64 // bytes of the first backup
	increment := func(host, name string) *backup.Result {
		t.Helper()
		began, to := time.Now(), filepath.Join(dir, name)
		args := []string{"--json"}
		if last != "" {
			args = append(args, "--base", last)
		}
		out, err := backUp(t.Context(), l, host, to+"/", args...).Output()
		var res backup.Result
		if err == nil {
			err = json.Unmarshal(out, &res)
		}
		if err != nil || len(res.Files) != 2 || !res.Compared || res.Frozen || res.Note == "" || res.Host != status(t, l).Speaker {
			t.Fatalf("backup asked for on node %s: %v\n%s", host, err, out)
		}
		bytes := res.Files[0].Bytes + res.Files[1].Bytes
		if last == "" {
			whole = bytes
		} else if bytes > whole/2 {
			t.Errorf("%s, based on another one, takes %d bytes, and the whole one %d", name, bytes, whole)
		}
		last = to
		t.Logf("%s, asked for on node %s: %.1f s, %d KiB read, %d KiB written", name, host, time.Since(began).Seconds(), res.Read>>10, bytes>>10)
		return &res
	}
	for i, host := range []string{before.Speaker, other(before.Speaker)} {
		res := increment(host, "backup "+strconv.Itoa(i+1))
		first, second := lastLine(t, res.Files[0].Path), lastLine(t, res.Files[1].Path)
		if second < 1 || first < second || first > second+1 {
			t.Errorf("backup asked for on node %s: the disks are not of one instant: %d and %d", host, first, second)
		}
	}
	if st := status(t, l); st.Speaker != before.Speaker || st.Generation != before.Generation {
		t.Errorf("the pair has changed during the backups: %+v, before %+v", st, before)
	}

	slow := func(host, name string, happen func(cmd *exec.Cmd)) string {
		t.Helper()
		to := filepath.Join(dir, name) + "/"
		cmd := backUp(t.Context(), l, host, to, "--rate", "200k")
		var said bytes.Buffer
		cmd.Stderr = &said
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		for limit := time.Now().Add(20 * time.Second); len(filesIn(t, to)) == 0; time.Sleep(20 * time.Millisecond) {
			if time.Now().After(limit) {
				t.Fatalf("the backup does not begin: %s", said.String())
			}
		}
		happen(cmd)
		var exit *exec.ExitError
		if err := cmd.Wait(); !errors.As(err, &exit) || exit.ExitCode() != 1 {
			t.Errorf("%s: the backup ended with %v: %s", name, err, said.String())
		}
		if left := filesIn(t, to); len(left) > 0 {
			t.Errorf("%s: left of the backup: %q", name, left)
		}
		return said.String()
	}
	if said := slow(before.Speaker, "interrupted", func(cmd *exec.Cmd) { _ = cmd.Process.Signal(syscall.SIGINT) }); !strings.Contains(said, "interrupted") {
		t.Errorf("an interrupted backup says %q", said)
	}
	said := slow(other(before.Speaker), "taken-over", func(*exec.Cmd) {
		fault(t, l, lab.KillQEMU, before.Speaker)
		awaitPrimary(t, l, before)
	})
	if !strings.Contains(said, "start the backup again") {
		t.Errorf("a backup in a takeover says %q", said)
	}
	if err := l.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	inVM(t, l, "kill $(cat /writer); sleep 0.2; umount /mnt && dd if=/dev/urandom of=/dev/vdb bs=64k seek=100 count=8 && dd if=/dev/zero of=/dev/vdb bs=64k count=2 && sync")
	sum, _, _ := strings.Cut(inVM(t, l, "sha256sum /dev/vdb"), " ")
	if got := sumOf(t, increment(before.Speaker, "backup after the takeover").Files[1].Path); got != sum {
		t.Errorf("the second disk is restored with the checksum %s, and the guest has read %s", got, sum)
	}
	// colod removes a backup's files after the command has ended.
	must.Come(t, "the end of the backup", func() bool { return status(t, l).Backup == nil })
	for _, host := range []string{lab.HostA, lab.HostB} {
		kept, err := filepath.Glob(filepath.Join(filepath.Dir(l.MoreImage(host, 0)), "state", "disks", "*", "*kept*"))
		if err != nil || len(kept) > 0 {
			t.Errorf("left of the backups on node %s: %q, %v", host, kept, err)
		}
	}
	screens(t, l)
}

// backUp prepares colod backup on a host.
func backUp(ctx context.Context, l *lab.Lab, host, to string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, program, append([]string{"backup", "guest", to, "--socket", l.Socket(host)}, args...)...)
}

func filesIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	list, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	for _, e := range list {
		names = append(names, e.Name())
	}
	return names
}

// sumOf is the checksum of the disk that a backup restores.
func sumOf(t *testing.T, path string) string {
	t.Helper()
	raw := filepath.Join(t.TempDir(), "disk.raw")
	imageTool(t, "qemu-img", "convert", "-f", "qcow2", "-O", "raw", path, raw)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(readFile(raw))))
}

// lastLine is the number in the last line of /log on a backup's image.
func lastLine(t *testing.T, path string) int {
	t.Helper()
	raw := filepath.Join(t.TempDir(), "disk.raw")
	imageTool(t, "qemu-img", "convert", "-f", "qcow2", "-O", "raw", path, raw)
	lines := strings.Fields(fileOn(t, raw, "/log"))
	if len(lines) == 0 {
		return 0
	}
	n, err := strconv.Atoi(lines[len(lines)-1])
	if err != nil {
		t.Errorf("%s: the last of %d lines: %v", path, len(lines), err)
	}
	return n
}
