package colocompare

import (
	"bytes"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"colod/bench/chardev"
	"colod/bench/rig"
	"colod/internal/util/bounded"
)

// peer is the comparator under test, QEMU's colo-compare or package chardev, in a process of its
// own. fds are the benchmark's ends of its sockets: the primary's frames, the secondary's frames,
// the released frames, and the messages about checkpoints.
type peer struct {
	pid int
	fds [4]int
}

var socketNames = [4]string{"pri", "sec", "out", "ntf"}

// qemuArgs run colo-compare without a VM. The timeouts are shorter than QEMU's defaults of 3 s and
// 1 s, so that what it cannot match is told sooner; the queue limit is the default.
func qemuArgs(dir string) []string {
	args := []string{"-machine", "none", "-nodefaults", "-no-user-config", "-display", "none", "-S", "-object", "iothread,id=io0"}
	for _, n := range socketNames {
		args = append(args, "-chardev", fmt.Sprintf("socket,id=%s,path=%s,server=on,wait=off", n, filepath.Join(dir, n)))
	}
	return append(args, "-object",
		"colo-compare,id=cmp0,primary_in=pri,secondary_in=sec,outdev=out,iothread=io0,notify_dev=ntf,compare_timeout=500,expired_scan_cycle=100,max_queue_size=1024")
}

// ourArgs run our comparator in the process of the benchmark's own program.
func ourArgs(dir string) []string {
	args := []string{"chardev", "-hold", "500ms"}
	for i, n := range socketNames {
		flag := [4]string{"-primary", "-secondary", "-out", "-notify"}[i]
		args = append(args, flag, "unix:"+filepath.Join(dir, n)+",server")
	}
	return args
}

// start runs a comparator and connects to it.
func start(t *rig.TB, program string, args func(dir string) []string) *peer {
	dir := t.TempDir()
	var text bytes.Buffer
	c := exec.Command(program, args(dir)...)
	c.Stderr = &text
	t.Start(c)
	p := &peer{pid: c.Process.Pid, fds: [4]int{-1, -1, -1, -1}}
	t.Cleanup(func() {
		for _, fd := range p.fds {
			if fd >= 0 {
				unix.Close(fd)
			}
		}
	})
	for i, n := range socketNames {
		var conn net.Conn
		var err error
		if bounded.PollFor(t.Context(), 20*time.Second, 5*time.Millisecond, func() (bool, error) {
			conn, err = net.Dial("unix", filepath.Join(dir, n))
			return err == nil, nil
		}) != nil {
			t.Fatalf("connect to %s: %v\n%s", filepath.Base(program), err, text.String())
		}
		p.fds[i], err = chardev.Descriptor(conn)
		t.Must(err)
	}
	return p
}

// unread is how many bytes of ours the peer has not read yet.
func unread(fd int) int {
	n, err := unix.IoctlGetInt(fd, unix.SIOCOUTQ)
	if err != nil {
		return 0
	}
	return n
}
