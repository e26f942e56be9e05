package cli

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestRescueNeedsNoNote: whatever takes a VM off a host works while that host can save nothing.
func TestRescueNeedsNoNote(t *testing.T) {
	need.Root(t)
	for _, fault := range []string{"no space left on device", "read-only file system"} {
		t.Run(fault, func(t *testing.T) {
			site := platformtest.NewSite(t)
			dir := site.Config("a").StateDir
			must.OK(t, os.MkdirAll(dir, 0o700))
			if err := unix.Mount("none", dir, "tmpfs", 0, "size=16m"); err != nil {
				t.Fatalf("mount a small file system (needs root): %v", err)
			}
			t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
			s := startSite(t, site)
			if strings.HasPrefix(fault, "no space") {
				must.OK(t, unix.Mount("none", dir, "", unix.MS_REMOUNT, "nr_inodes=1000"))
				for n := 0; os.WriteFile(filepath.Join(dir, "filler"+strconv.Itoa(n)), nil, 0o600) == nil; n++ {
				}
			} else { // a remount would be refused, because colod has files open
				must.OK(t, unix.Mount(dir, dir, "", unix.MS_BIND, ""))
				t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
				must.OK(t, unix.Mount("none", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
			}

			s.expect("a", "host drain", exitOK, "will not survive a restart")
			s.await("b", func(p api.PairStatus) bool { return p.State == "solo" && p.Peer.State == "standby" })
			s.expect("b", "protect g", exitFailed, "host a is drained")
			s.expect("a", "host resume", exitOK, "Moved back: g")
			for _, line := range []string{"migrate g", "failover g"} {
				s.await("a", isProtectedOn("a"))
				s.expect("a", line, exitOK, "")
				s.await("b", isProtectedOn("b"))
				s.expect("b", "migrate g", exitOK, "")
			}
			s.await("a", isProtectedOn("a"))
			for _, line := range []string{"maintenance on g", "maintenance off g", "shutdown g", "start g"} {
				s.expect("a", line, exitOK, "")
			}
			s.await("a", isProtectedOn("a"))
			s.expect("a", "host handover", exitOK, "")
			s.await("b", func(p api.PairStatus) bool { return p.State == "solo" })
			s.expect("a", "host stop --yes", exitOK, "")
		})
	}
}

// TestOneDrainOrResumeAtATime: a command that comes in the middle of a drain waits for its end.
func TestOneDrainOrResumeAtATime(t *testing.T) {
	for second, want := range map[string]string{"resume": "Moved back: g", "drain": "Host a is drained"} {
		s := newConsoleSite(t)
		moved, goOn := make(chan struct{}), make(chan struct{})
		finish := sync.OnceFunc(func() { close(goOn) })
		defer finish()
		socket := serveSocket(t, &httputil.ReverseProxy{
			Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "colod" },
			Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", s.socket["a"]) }},
			ModifyResponse: func(r *http.Response) error {
				if strings.HasSuffix(r.Request.URL.Path, "/switchover") {
					close(moved)
					<-goOn
				}
				return nil
			},
		})
		must.OK(t, os.Symlink(s.socket["a"]+".lock", socket+".lock"))
		run := func(verb, socket string) (*platformtest.Log, <-chan int) {
			said, code := new(platformtest.Log), make(chan int, 1)
			go func() { code <- execute(t.Context(), "", []string{"host", verb, "--socket", socket}, said, said) }()
			return said, code
		}
		drained, drainCode := run("drain", socket)
		<-moved
		said, code := run(second, s.socket["a"])
		must.Come(t, "the wait of the "+second, func() bool { return len(code) > 0 || strings.Contains(said.String(), "waiting until another") })
		if len(code) > 0 {
			t.Fatalf("the %s has not waited: %s", second, said)
		}
		finish()
		if <-drainCode != exitOK || <-code != exitOK || !strings.Contains(said.String(), want) {
			t.Errorf("the drain: %s\nthe %s: %s", drained, second, said)
		}
	}
}
