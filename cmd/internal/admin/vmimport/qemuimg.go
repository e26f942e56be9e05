package vmimport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"colod/internal/sys/sandbox"
	"colod/internal/util/lazyre"
	"colod/qmp"
)

// This file runs qemu-img in a sandbox that lets it open only the named files, and reads its
// progress and its errors.

// Output stands in the arguments of WorkOn for the file that qemu-img writes.
const Output = "/proc/self/fd/3"

// WorkOn runs qemu-img for something long, with an open file, which the arguments call Output, and
// others that are only read. What the name of f leads to meanwhile does not matter. progress, which
// may be nil, is told the share that is done if the arguments ask for it (-p).
func WorkOn(ctx context.Context, f *os.File, read []string, progress func(share float64), args ...string) error {
	return workOn(ctx, f, nil, reading(read), progress, args...)
}

// workOn is WorkOn, with a file that the arguments call Input; nil for none.
func workOn(ctx context.Context, f, in *os.File, s sandbox.Spec, progress func(share float64), args ...string) error {
	s.Write = []string{Output}
	cmd, err := command(ctx, s, args...)
	if err != nil {
		return err
	}
	cmd.ExtraFiles = []*os.File{f, in}
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r := bufio.NewScanner(out)
	r.Split(steps)
	last := ""
	for r.Scan() {
		text := strings.TrimSpace(r.Text())
		number, _, _ := strings.Cut(strings.TrimLeft(text, "("), "/")
		if share, err := strconv.ParseFloat(number, 64); err != nil {
			last = text
		} else if progress != nil {
			progress(share / 100)
		}
	}
	if err := cmd.Wait(); err != nil {
		if said.Len() == 0 {
			said.WriteString(last) // compare says there what differs
		}
		return explain(strings.ReplaceAll(said.String(), Output, f.Name()), err)
	}
	return nil
}

// steps cuts what qemu-img writes while it works: "    (12.50/100%)\r".
func steps(data []byte, atEOF bool) (int, []byte, error) {
	if i := bytes.IndexAny(data, "\r\n"); i >= 0 {
		return i + 1, data[:i], nil
	}
	if atEOF && len(data) > 0 {
		return len(data), data, nil
	}
	return 0, nil, nil
}

// reading is what qemu-img needs to read images. A name such as nbd://host/x is that of one on
// another host.
func reading(files []string) sandbox.Spec {
	return sandbox.Spec{Read: files, Network: slices.ContainsFunc(files, func(f string) bool {
		return strings.Contains(f, ":") &&
			!strings.HasPrefix(f, "nbd+unix:")
	})}
}

func run(ctx context.Context, in *os.File, s sandbox.Spec, args ...string) ([]byte, error) {
	cmd, err := command(ctx, s, args...)
	if err != nil {
		return nil, err
	}
	cmd.ExtraFiles = []*os.File{nil, in}
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err == nil && len(out) == 0 && args[0] == "info" { // that of Proxmox VE ends with status 0 then
		err = errors.New("qemu-img cannot open it")
	}
	if err != nil {
		return nil, explain(said.String(), err)
	}
	return out, nil
}

func command(ctx context.Context, s sandbox.Spec, args ...string) (*exec.Cmd, error) {
	cmd, err := qmp.ImageTool(ctx, s, args...)
	if errors.Is(err, exec.ErrNotFound) {
		return nil, errors.New("qemu-img is not installed (Debian: apt install --no-remove qemu-utils)")
	}
	if err != nil {
		return nil, err
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	return cmd, nil
}

// longName is a name that Image.named has made.
var longName = lazyre.New(`'json:\{.*\}'`)

// explain makes qemu-img's commonest complaints readable.
func explain(said string, err error) error {
	said = strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(said), "qemu-img:"))
	said = longName().ReplaceAllString(said, "it")
	switch {
	case said == "":
		return err
	case strings.Contains(said, "another process using the image"):
		return errors.New(shutDownFirst)
	case strings.Contains(said, "needs to be replayed"):
		return errors.New("its VM was not shut down properly: start it in Hyper-V once, and shut it down")
	case strings.Contains(said, "No such file") && !strings.Contains(said, "backing"):
		return fmt.Errorf("a part of it is missing on this host: %s", said)
	case strings.Contains(said, "No such file"):
		return fmt.Errorf("a backing file is missing on this host: %s", said)
	}
	return errors.New(strings.ReplaceAll(said, "\n", "; "))
}
