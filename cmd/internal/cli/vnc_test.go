package cli

import (
	"bufio"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/internal/test/must"
)

// TestVNC: viewers get the VM's screen at the address that vnc prints, also after a takeover,
// and the socket of --unix is for its user only.
func TestVNC(t *testing.T) {
	s := newScreenSite(t)
	path := filepath.Join(t.TempDir(), "vnc")
	for _, c := range []struct {
		args            []string
		network         string
		primary, second string
	}{
		{nil, "tcp", "a", "b"},
		{[]string{"--unix", path}, "unix", "b", "a"},
	} {
		cmd := exec.Command("colod", append([]string{"vnc", "--socket", s.socket["b"]}, c.args...)...)
		cmd.Stderr = os.Stderr
		out, err := cmd.StdoutPipe()
		must.OK(t, err)
		must.OK(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Process.Kill() }) // it has ended
		line, err := bufio.NewReader(out).ReadString('\n')
		must.OK(t, err)
		address := strings.Fields(strings.TrimPrefix(line, "connect a VNC viewer to "))[0]
		if c.network == "unix" {
			if st, err := os.Stat(address); err != nil || st.Mode().Perm() != 0o600 {
				t.Errorf("socket: %v, %v", st, err)
			}
		}
		for range 2 {
			viewer, err := net.Dial(c.network, address)
			must.OK(t, err)
			greeting := make([]byte, len(platformtest.ScreenGreeting))
			if _, err := io.ReadFull(viewer, greeting); err != nil || string(greeting) != platformtest.ScreenGreeting {
				t.Fatalf("the viewer reads %q, %v", greeting, err)
			}
			if c.primary != "" {
				s.QEMU(c.primary).Die("power lost")
				c.primary = ""
				if rest, err := io.ReadAll(viewer); len(rest) > 0 {
					t.Errorf("after the primary's end came %q, %v", rest, err)
				}
			}
			viewer.Close()
		}
		must.OK(t, cmd.Process.Signal(syscall.SIGINT))
		ended := make(chan error, 1)
		go func() { ended <- cmd.Wait() }()
		select {
		case err := <-ended:
			if err != nil {
				t.Errorf("ended with %v", err)
			}
		case <-time.After(time.Minute):
			t.Fatal("Ctrl-C does not end it")
		}
		s.await(c.second, func(p api.PairStatus) bool { return p.State == "protected" && p.Role == "speaker" })
	}
}
