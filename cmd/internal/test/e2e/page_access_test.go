package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/server/web"
	"colod/deploy/lab"
	"colod/internal/test/browser"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/test/transcript"
)

// A browser runs on the lab's client, and reaches the pages over TLS across the lab's network.
// There a dead host closes no connection, as it would on a forwarded socket.

// pageAddress is where a host serves its page. The other hosts' pages link to this address.
func pageAddress(l *lab.Lab, host string) string {
	return fmt.Sprintf("198.51.100.%d:7443", slices.Index(l.Hosts(), host)+1)
}

func pageURL(l *lab.Lab, host string) string { return "https://" + pageAddress(l, host) + "/" }

// servePages sets api.listen, and returns a token when the client reaches the page of each host.
func servePages(t *testing.T, l *lab.Lab) (token string) {
	t.Helper()
	token, line, err := web.NewToken("browser", web.Operate)
	must.OK(t, err)
	change := api.SiteChange{Set: map[string]string{"api.listen": ":7443", "api.tokens.browser": strings.TrimPrefix(line, "browser ")}}
	_, err = api.NewClient(l.Socket(status(t, l).Speaker)).ChangeSite(t.Context(), change)
	must.OK(t, err)
	// The hosts have no address in the clients' network. With these routes, they answer there for
	// their address on the first path.
	route := func(host, to, device string) {
		if out, err := l.Command(t.Context(), host, "ip", "route", "replace", to, "dev", device).CombinedOutput(); err != nil {
			t.Fatalf("add a route on %s: %v: %s", host, err, out)
		}
	}
	route(lab.Client, "198.51.100.0/24", "lan0")
	for _, host := range l.Hosts() {
		route(host, lab.ClientIPv4, lab.Bridge)
		awaitPage(t, l, pageURL(l, host), token)
	}
	return token
}

func awaitPage(t *testing.T, l *lab.Lab, url, token string) {
	t.Helper()
	must.Come(t, "the page "+url, func() bool {
		curl := l.Command(t.Context(), lab.Client, "curl", "-sfk", "--noproxy", "*", "-m", "10", "-H", "Authorization: Bearer "+token, url+"v1/status")
		return curl.Run() == nil
	})
}

// browse runs a script on the lab's client. Its tabs are signed in with the token.
func browse(t *testing.T, l *lab.Lab, token string, s browser.Script) error {
	s.Env = append(s.Env, "COLOD_TOKEN="+token)
	s.Log = func(text string) { t.Log(text) }
	s.Command = func(ctx context.Context, argv ...string) *exec.Cmd { return l.Command(ctx, lab.Client, argv...) }
	return browser.Run(t.Context(), s)
}

// startReverseProxy runs nginx on the lab's client, in front of a host's page, until the test ends.
// The block for colod is the manual's.
func startReverseProxy(t *testing.T, l *lab.Lab, host, token string) (url string) {
	t.Helper()
	need.Programs(t, "nginx")
	page, err := os.ReadFile("../../../../docs/monitoring.md")
	must.OK(t, err)
	blocks := transcript.FindCode(string(page))
	at := slices.IndexFunc(blocks, func(c transcript.Code) bool { return c.Name == "nginx" })
	if at < 0 {
		t.Fatal("the manual has no block for nginx")
	}
	dir, files := t.TempDir(), filepath.Join(l.Dir(), host)
	location := strings.NewReplacer("198.51.100.1:7443", pageAddress(l, host), "proxy_ssl_name a;", "proxy_ssl_name "+host+";",
		"/etc/nginx/colod-ca.pem", filepath.Join(files, "ca.pem")).Replace(blocks[at].Text)
	address := net.JoinHostPort(lab.ClientIPv4, fmt.Sprint(8443+slices.Index(l.Hosts(), host)))
	// nginx shows the host's certificate as its own, because the browser accepts any.
	must.OK(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, `
		daemon off; master_process off; user root; pid nginx.pid;
		events {}
		http {
			access_log off;
			client_body_temp_path body; proxy_temp_path proxy;
			fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
			server {
				listen %s ssl; ssl_certificate %[2]s.pem; ssl_certificate_key %[2]s.key;
				%s
			}
		}`, address, filepath.Join(files, host), location), 0o600))
	var log strings.Builder
	nginx := l.Command(t.Context(), lab.Client, "nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	nginx.Stderr, nginx.WaitDelay = &log, 10*time.Second
	must.OK(t, nginx.Start())
	t.Cleanup(func() {
		if err := nginx.Wait(); t.Failed() {
			t.Logf("nginx for host %s: %v\n%s", host, err, log.String())
		}
	})
	url = "https://" + address + "/"
	awaitPage(t, l, url, token)
	return url
}
