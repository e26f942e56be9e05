package cli

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestCheckLooksAtHost: the file of this host names a device that is no bridge, and a CD image that
// is not there. Those of another host are not looked at.
func TestCheckLooksAtHost(t *testing.T) {
	path := filepath.Join(t.TempDir(), "colod.yaml")
	for host, want := range map[string]string{
		"127.0.0.1": path + ":11:15: pairs[0].network.bridge: lo: it is a device, not a bridge; correct network.bridge\n" +
			path + ":13:14: pairs[0].cdroms[0]: the CD image /nowhere/seed.iso does not exist on this host; copy it from the other host",
		"198.51.100.1": "correct (host a",
	} {
		text := strings.ReplaceAll(strings.NewReplacer("198.51.100.2:7420", host+":7421", "bridge: br0", "bridge: lo").Replace(rightConfig), "198.51.100.1", host)
		text += "    cdroms: [/nowhere/seed.iso]\n"
		must.OK(t, os.WriteFile(path, []byte(text), 0o600))
		var out bytes.Buffer
		if execute(t.Context(), "", []string{"config", "check", path}, &out, &out); !strings.Contains(out.String(), want) {
			t.Errorf("%s: %q, want %q", host, out.String(), want)
		}
	}
}

// TestOutputIsComplete: what is cut off by a full disk is no success. The copies of an import are
// there, and its entry would be lost.
func TestOutputIsComplete(t *testing.T) {
	need.Programs(t, "qemu-img")
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	must.OK(t, err)
	defer full.Close()
	dir := t.TempDir()
	image, config := filepath.Join(dir, "web1.img"), filepath.Join(dir, "colod.yaml")
	for path, text := range map[string]string{image: strings.Repeat("a disk of a guest", 1<<17), config: rightConfig} {
		must.OK(t, os.WriteFile(path, []byte(text), 0o600))
	}
	for want, args := range map[string][]string{
		"not complete":              {"config", "check", config},
		"--check prints it again":   {"import", image, "--config", config, "--to", filepath.Join(dir, "copies")},
		"not complete: write /dev/": {"import", image, "--config", config, "--to", filepath.Join(dir, "others"), "--json"},
	} {
		var said bytes.Buffer
		if got := execute(t.Context(), "", args, full, &said); got != exitFailed || !strings.Contains(said.String(), want) {
			t.Errorf("%v: exit status %d, %q", args, got, said.String())
		}
	}
}

// TestInterrupted: the end of the terminal is an interruption as Ctrl-C is, and an import says so.
func TestInterrupted(t *testing.T) {
	ctx, stop := untilHangup(t.Context())
	defer stop()
	must.OK(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
	<-ctx.Done()
	dir := t.TempDir()
	image, config := filepath.Join(dir, "web1.img"), filepath.Join(dir, "colod.yaml")
	for path, text := range map[string]string{image: strings.Repeat("a disk of a guest", 1<<17), config: rightConfig} {
		must.OK(t, os.WriteFile(path, []byte(text), 0o600))
	}
	var said bytes.Buffer
	want := "colod: import " + image + ": interrupted; nothing is left of the copies\n"
	if got := execute(ctx, "", []string{"import", image, "--config", config, "--to", filepath.Join(dir, "copies")}, &said, &said); got != exitFailed || said.String() != want {
		t.Errorf("exit status %d, %q", got, said.String())
	}
}

// TestExportToFile: --to is a directory. A file of that name is not the exported domain.
func TestExportToFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "colod.yaml")
	must.OK(t, os.WriteFile(path, []byte(rightConfig), 0o600))
	var said bytes.Buffer
	if got := execute(t.Context(), "", []string{"export", "guest1", "--config", path, "--to", path}, &said, &said); got != exitUsage || !strings.Contains(said.String(), "is a file: name a directory") {
		t.Errorf("exit status %d, %q", got, said.String())
	}
}

// TestExitCodes: programs tell by them what went wrong. systemd does not start colod run again
// after the one of a wrong configuration.
func TestExitCodes(t *testing.T) {
	dir := t.TempDir()
	wrong, right := filepath.Join(dir, "wrong.yaml"), filepath.Join(dir, "right.yaml")
	for path, text := range map[string]string{wrong: wrongConfig, right: rightConfig} {
		must.OK(t, os.WriteFile(path, []byte(text), 0o600))
	}
	for _, c := range []struct {
		args []string
		want int
	}{
		{[]string{"config", "check", right}, 0},
		{[]string{"config", "check", wrong}, 2},
		{[]string{"config", "check", filepath.Join(dir, "none.yaml")}, 2},
		{[]string{"doctor", "--config", wrong}, 2},
		{[]string{"run", "--config", wrong}, 78},
		{[]string{"run", "--config", wrong, "--json"}, 78},
		{[]string{"run", "--config", filepath.Join(dir, "none.yaml")}, 78},
		{[]string{"run", "--konfig", wrong}, 2},
		{[]string{"status", "--socket", filepath.Join(dir, "api.sock")}, 3},
		{[]string{"cert", "host", "a", "--dir", dir}, 1},
	} {
		var out bytes.Buffer
		if got := execute(context.Background(), "", c.args, &out, &out); got != c.want {
			t.Errorf("%q: exit code %d, want %d\n%s", c.args, got, c.want, out.String())
		}
	}
	unit, err := os.ReadFile("../../../deploy/systemd/colod.service")
	must.OK(t, err)
	if !regexp.MustCompile(`(?m)^RestartPreventExitStatus=78$`).Match(unit) {
		t.Error("systemd starts colod again and again with a wrong configuration")
	}
	if !regexp.MustCompile(`(?m)^StartLimitIntervalSec=0$`).Match(unit) {
		t.Error("systemd gives up after some failures, and refuses even a start by hand")
	}
}
