package cli

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"

	"colod/coordinator/api"
)

func (s *consoleSite) expect(host, line string, wantCode int, want string) {
	s.t.Helper()
	if code, out, errs := runLine(s.t, s.socket[host], line); code != wantCode || !strings.Contains(out+errs, want) {
		s.t.Fatalf("%s on %s: exit status %d, %q, %q; want %d and %q", line, host, code, out, errs, wantCode, want)
	}
}

func isProtectedOn(host string) func(api.PairStatus) bool {
	return func(p api.PairStatus) bool { return p.Protected() && p.Speaker == host }
}

// TestDrainAndResume: a drained host holds nothing, also after a restart of its daemon, the other
// host cannot be drained meanwhile, and the VM returns.
func TestDrainAndResume(t *testing.T) {
	s := newConsoleSite(t)
	s.expect("a", "host drain a", exitOK, "Moved away: g\nUNPROTECTED")
	s.stop["a"]()
	s.await("b", func(p api.PairStatus) bool { return !p.Peer.Up }) // or the next wait sees the former daemon
	s.start("a")
	s.await("b", func(p api.PairStatus) bool { return p.Peer.Up && p.Peer.State == "standby" })
	s.expect("b", "protect g", exitFailed, "host a is drained")
	s.expect("b", "host drain", exitFailed, "g has no copy on another host")
	s.expect("a", "host drain", exitOK, "UNPROTECTED")
	s.expect("a", "host resume", exitOK, "Moved back: g\n")
	s.await("a", isProtectedOn("a"))

	s.await("b", isProtectedOn("a"))
	s.expect("b", "host drain --json", exitOK, `"moved": []`)
	s.await("a", func(p api.PairStatus) bool { return p.State == "solo" })
	s.expect("a", "shutdown g", exitOK, "stopped")
	s.await("b", func(p api.PairStatus) bool { return p.State == "stopped" })
	s.expect("b", "start g --force", exitFailed, "host b is drained")
	s.expect("b", "start g", exitOK, "now runs on host a")
	s.expect("b", "shutdown g", exitOK, "stopped")
	s.expect("b", "host resume", exitOK, "Shut down, and not moved: g")
	s.expect("a", "start g", exitOK, "now runs on host a")
	s.await("a", isProtectedOn("a"))

	s.expect("a", "pause g", exitOK, "paused")
	s.expect("a", "host drain", exitFailed, "g is paused")
}

// TestInterruptedDrain: after Ctrl-C the host takes secondaries again, and still knows what has
// moved.
func TestInterruptedDrain(t *testing.T) {
	s := newConsoleSite(t)
	ctx, interrupt := context.WithCancel(t.Context())
	socket := serveSocket(t, &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "colod" },
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", s.socket["a"]) }},
		ModifyResponse: func(r *http.Response) error {
			if strings.HasSuffix(r.Request.URL.Path, "/switchover") {
				interrupt()
			}
			return nil
		},
	})
	var said strings.Builder
	if code := execute(ctx, "", []string{"host", "drain", "--socket", socket}, &said, &said); code != exitFailed || !strings.Contains(said.String(), "interrupted; this host is not drained") {
		t.Fatalf("exit status %d, %q", code, said.String())
	}
	s.await("a", isProtectedOn("b"))
	s.expect("a", "host resume", exitOK, "Moved back: g")
}

// TestRebootNeverKills: a VM that ignores the request keeps its QEMU and its protection.
func TestRebootNeverKills(t *testing.T) {
	s := newConsoleSite(t)
	first := s.QEMU("a")
	s.expect("b", "reboot g", exitOK, "g now runs on host a")
	s.await("a", isProtectedOn("a"))
	second := s.QEMU("a")
	if second == first {
		t.Fatal("the VM was not started again")
	}
	second.Lock()
	s.expect("a", "reboot g --grace 200ms", exitFailed, "was not powered off")
	if s.await("a", isProtectedOn("a")); s.QEMU("a") != second {
		t.Fatal("the VM was replaced")
	}
	s.expect("a", "pause g", exitOK, "paused")
	s.expect("a", "reboot g", exitFailed, "colod resume g")
	s.expect("b", "start g", exitOK, "g is paused on host a")
	s.expect("a", "shutdown g --now", exitOK, "stopped")
	s.expect("a", "reboot g", exitFailed, "colod start g")
}
