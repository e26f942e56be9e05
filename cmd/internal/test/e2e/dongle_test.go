package e2e

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/image"
	"colod/internal/test/transcript"
)

const pageOfDongles = "../../../../docs/existing-vms.md"

// dongle is a licence dongle: what is behind a serial port on USB has a secret, and answers each
// line with what only it can say.
type dongle struct {
	mu      sync.Mutex
	asked   int
	last    time.Time     // when it was asked
	silence time.Duration // the longest that it was not asked
}

// answer is what the dongle says to a line.
func answer(line string) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte("the secret "+line)))
}

// serve answers what comes from QEMU.
func (d *dongle) serve(ln net.Listener) {
	c, err := ln.Accept()
	if err != nil {
		return
	}
	defer c.Close()
	for lines := bufio.NewScanner(c); lines.Scan(); {
		d.mu.Lock()
		if d.asked++; d.asked > 1 {
			d.silence = max(d.silence, time.Since(d.last))
		}
		d.last = time.Now()
		d.mu.Unlock()
		if _, err := fmt.Fprintln(c, answer(lines.Text())); err != nil {
			return
		}
	}
}

// seen is how often the dongle has been asked, and the longest silence since the last call.
func (d *dongle) seen() (asked int, silence time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	silence, d.silence = d.silence, 0
	return d.asked, silence
}

// await waits until the dongle has been asked n times more, and returns the longest silence
// meanwhile.
func (d *dongle) await(t *testing.T, n int) (longest time.Duration) {
	t.Helper()
	first, _ := d.seen()
	for last, since := first, time.Now(); ; time.Sleep(10 * time.Millisecond) {
		asked, silence := d.seen()
		longest = max(longest, silence)
		if asked > last {
			last, since = asked, time.Now()
		}
		if asked-first >= n {
			return longest
		} else if time.Since(since) > 3*time.Minute {
			t.Fatalf("the dongle has not been asked for 3 minutes, after %d of %d questions", asked-first, n)
		}
	}
}

// plugIn starts a machine with the dongle on the client's host: the same Debian, which offers the
// dongle on port 3240.
func plugIn(t *testing.T, vm ordinaryVM) *dongle {
	t.Helper()
	dir, err := os.MkdirTemp("", "colod-dongle-") // the path of a socket is short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	ln, err := net.Listen("unix", filepath.Join(dir, "dongle"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	d := &dongle{}
	go d.serve(ln)
	accel, _ := vm.Accel()
	console := filepath.Join(dir, "console")
	cmd := vm.Command(t.Context(), lab.Client, "qemu-system-x86_64", "-nodefaults", "-display", "none", "-accel", accel, "-m", "512",
		"-serial", "file:"+console, "-drive", "file="+filepath.Join(vm.dir, "disk.qcow2")+",if=virtio,snapshot=on",
		"-netdev", "user,id=lan,hostfwd=tcp:"+lab.ClientIPv4+":3240-:3240,hostfwd=tcp:"+lab.ClientIPv4+":2222-:22", "-device", "virtio-net-pci,netdev=lan",
		"-chardev", "socket,id=dongle,path="+ln.Addr().String(), "-device", "qemu-xhci", "-device", "usb-serial,chardev=dongle")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	there := []string{"-o", "HostName=" + lab.ClientIPv4, "-o", "Port=2222", "-o", "HostKeyAlias=" + image.IPv4}
	export, err := transcript.ReadRecipe(pageOfDongles, "usb-export")
	if err != nil {
		t.Fatal(err)
	}
	for start := time.Now(); ; time.Sleep(time.Second) {
		out, err := vm.ssh(t.Context(), "set -e\n"+export, there...)
		if err == nil {
			t.Logf("the machine with the dongle: %s", out)
			return d
		} else if time.Since(start) > 10*time.Minute {
			said, _ := os.ReadFile(console)
			t.Fatalf("the machine with the dongle offers nothing: %v: %s\n%s", err, out, said)
		}
	}
}

// licensed is a program that asks the dongle before it does something. What it asks is a number or
// random, as $1 says, and $2 is how long it works in between.
const licensed = `stty -F /dev/ttyUSB0 raw -echo
exec 3<>/dev/ttyUSB0
for ((n = 1;; n++)); do
	ask=$n
	[[ $1 == number ]] || read -r ask </proc/sys/kernel/random/uuid
	echo "$ask" >&3
	read -r -t 100 -u 3 answer || answer=none
	echo "$ask $answer" >>/run/answers
	sleep "$2"
done`

// dongles has the VM ask a licence dongle that another machine has, over USB/IP. The VM's QEMU dies
// while it asks each second, and again while it asks nothing. Then 1,000 questions of each kind are
// counted.
func dongles(t *testing.T) {
	dir := ordinaryDisk(t, "usb")
	vm := ordinaryVM{up(t, "dongle", lab.Options{Memory: "512M", Own: &lab.Own{Image: filepath.Join(dir, "disk.qcow2")}}), dir}
	vm.serving(t, func(string) bool { return true })
	d := plugIn(t, vm)
	attach, err := transcript.ReadRecipe(pageOfDongles, "usb-attach")
	if err != nil {
		t.Fatal(err)
	}
	vm.run(t, "set -e\n"+attach+"udevadm wait -t 60 /dev/ttyUSB0")
	vm.run(t, "echo '"+licensed+"' >/run/licensed")

	vm.asks(t, "number", 1)
	d.await(t, 5)
	vm.loses(t)
	_, silence := d.seen()
	t.Logf("the dongle is asked each second, at the loss after %v", silence.Round(time.Millisecond))
	d.await(t, 5)
	vm.answered(t)
	vm.loses(t)
	vm.asks(t, "number", 1)
	d.await(t, 10)
	vm.answered(t)

	const questions = 1000
	for _, what := range []string{"number", "random"} {
		vm.asks(t, what, 0)
		d.await(t, 10)
		before := status(t, vm.Lab)
		silence := d.await(t, questions)
		now := status(t, vm.Lab)
		vm.answered(t)
		why := grown(before.Checkpoints.Reasons, now.Checkpoints.Reasons)
		t.Logf("%s: %d questions, checkpoints %v, longest silence %v", what, questions, why, silence.Round(time.Millisecond))
		record(t, map[string]any{"asks": what, "questions": questions, "checkpoints": why, "silence_ms": silence.Milliseconds()})
	}
}

// run has the VM carry out a command.
func (vm ordinaryVM) run(t *testing.T, command string) string {
	t.Helper()
	out, err := vm.ssh(t.Context(), command)
	if err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
	return out
}

// asks starts the program that asks the dongle.
func (vm ordinaryVM) asks(t *testing.T, what string, pause int) {
	t.Helper()
	vm.run(t, fmt.Sprintf("rm -f /run/answers && systemd-run -q --unit=licensed bash /run/licensed %s %d", what, pause))
}

// answered ends that program, and checks all answers that it got.
func (vm ordinaryVM) answered(t *testing.T) {
	t.Helper()
	vm.run(t, "systemctl stop licensed")
	lines := strings.Split(vm.run(t, "cat /run/answers"), "\n")
	for i, line := range lines {
		if ask, got, _ := strings.Cut(line, " "); got != answer(ask) {
			t.Fatalf("answer %d of %d: %q, want %q", i+1, len(lines), line, answer(ask))
		}
	}
	t.Logf("%d right answers", len(lines))
}

// loses kills the primary's QEMU, and waits until the VM is protected again.
func (vm ordinaryVM) loses(t *testing.T) {
	t.Helper()
	if err := vm.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	before := status(t, vm.Lab)
	fault(t, vm.Lab, lab.KillQEMU, before.Speaker)
	now, took := awaitPrimary(t, vm.Lab, before)
	t.Logf("%s -> %s after %v", before.Speaker, now.Speaker, took.Round(time.Millisecond))
	if err := vm.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
}
