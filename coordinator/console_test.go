package coordinator

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/pair"
	"colod/coordinator/server/web"
	"colod/internal/test/must"
)

// open opens the VM's console through a host, as soon as there is a primary.
func (p *testPair) open(through string, recent int, after api.ConsolePlace) *api.Console {
	p.T.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(5 * time.Millisecond) {
		c, err := p.hosts[through].client.Console(context.Background(), "g", recent, after)
		if err == nil {
			p.T.Cleanup(func() { c.Close() })
			return c
		}
		if !errors.Is(err, api.ErrNotNow) || time.Now().After(end) {
			p.T.Fatalf("node %s: %v", through, err)
		}
	}
}

// printed reads so much from a console that it ends with text, and returns it.
func printed(t *testing.T, c io.Reader, text string) string {
	t.Helper()
	var all []byte
	for b := make([]byte, 1); !strings.HasSuffix(string(all), text); all = append(all, b[0]) {
		if _, err := io.ReadFull(c, b); err != nil {
			t.Fatalf("%q did not come: %q, %v", text, all, err)
		}
	}
	return string(all)
}

// TestConsole: either host shows the primary's console. Several viewers see the same text, and may
// type. The console ends with the primary, and continues on the new primary with what was printed
// since.
func TestConsole(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	must.OK(t, p.QEMU("a").Print("cut\nlast line\nlogin: "))
	near := p.open("a", len("last line\nlogin: ")+2, api.ConsolePlace{})
	if near.Recent != int64(len("last line\nlogin: ")) || near.Node() != "a" {
		t.Errorf("%d earlier bytes on node %s", near.Recent, near.Node())
	}
	printed(t, near, "last line\nlogin: ")
	far := p.open("b", 0, api.ConsolePlace{})
	if far.Node() != "a" {
		t.Errorf("through b, the console of node %s is opened", far.Node())
	}
	for i, c := range []*api.Console{near, far} {
		text := fmt.Sprintf("typed by %d\n", i)
		if _, err := io.WriteString(c, text); err != nil {
			t.Fatal(err)
		}
		for _, c := range []*api.Console{near, far} {
			if got := printed(t, c, "\n"); got != text {
				t.Errorf("%q is seen as %q", text, got)
			}
		}
	}
	// What was typed soon reaches both copies.
	p.await("a", "a checkpoint for what was typed", func(s api.PairStatus) bool { return s.Checkpoints.Reasons["console input"] > 0 })

	must.OK(t, p.QEMU("b").Print("printed as secondary\n"))
	before := "cut\nlast line\nlogin: typed by 0\ntyped by 1\n"
	for end := time.Now().Add(patience); ; time.Sleep(5 * time.Millisecond) {
		b, err := os.ReadFile(filepath.Join(p.hosts["b"].daemon.roster.Driver("g").Console.Dir, "console.copy"))
		if string(b) == before {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("the primary's log is not copied: %q, %v", b, err)
		}
	}
	p.QEMU("a").Die("power lost")
	for _, c := range []*api.Console{near, far} {
		if rest, err := io.ReadAll(c); len(rest) > 0 && err == nil {
			t.Errorf("after the primary's end came %q", rest)
		}
	}
	p.awaitState("b", "protected", "speaker")
	must.OK(t, p.QEMU("b").Print("printed as primary\n"))
	for _, through := range []string{"a", "b"} {
		c := p.open(through, 0, near.Place())
		if got := printed(t, c, "\n"); got != "printed as primary\n" || c.Node() != "b" {
			t.Errorf("through %s, the console on node %s goes on with %q", through, c.Node(), got)
		}
		// A connection that broke for another reason misses nothing, and repeats nothing.
		c.Close()
		must.OK(t, p.QEMU("b").Print("more\n"))
		again := p.open(through, 0, c.Place())
		if got := printed(t, again, "\n"); got != "more\n" {
			t.Errorf("through %s, it goes on again with %q", through, got)
		}
		again.Close()
	}

	for host, who := range map[string]string{"a": " through host b", "b": ""} {
		begun, ended := 0, 0
		for end := time.Now().Add(patience); begun == 0 || ended < begun; time.Sleep(5 * time.Millisecond) {
			all, err := p.hosts[host].client.Audit(context.Background(), 100, "g")
			if err != nil || time.Now().After(end) {
				t.Fatalf("node %s: %d begun, %d ended, %v", host, begun, ended, err)
			}
			begun, ended = 0, 0
			for _, e := range all {
				if e.What == "console" && strings.HasSuffix(e.Who.Name, who) {
					if e.Outcome == "begun" {
						begun++
					} else {
						ended++
					}
				}
			}
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if _, err := p.hosts["b"].client.Ask(ctx, "g", pair.OpStop, 0); err != nil {
		t.Fatal(err)
	}
	for through, n := range p.hosts {
		p.await(through, "the end of the guest", func(s api.PairStatus) bool { return s.Speaker == "" })
		if _, err := n.client.Console(ctx, "g", 0, api.ConsolePlace{}); !errors.Is(err, api.ErrShutDown) {
			t.Errorf("the console of a guest that was shut down: %v", err)
		}
		var log bytes.Buffer
		if err := n.client.ConsoleLog(ctx, "g", &log); err != nil || !strings.HasPrefix(log.String(), before+"printed as primary\nmore\n") {
			t.Errorf("log through %s: %q, %v", through, log.String(), err)
		}
	}
	if _, err := p.hosts["a"].client.Console(ctx, "other", 0, api.ConsolePlace{}); err == nil || errors.Is(err, api.ErrNotNow) {
		t.Errorf("the console of a pair that is not there: %v", err)
	}
}

// TestConsoleIsOperated: only who may operate gets to a console over TLS, and no other site's page
// does.
func TestConsoleIsOperated(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	reader, readLine, err := web.NewToken("viewer", web.Read)
	must.OK(t, err)
	operator, opLine, err := web.NewToken("operator", web.Operate)
	must.OK(t, err)
	tokens := filepath.Join(p.Dir, "tokens")
	must.OK(t, os.WriteFile(tokens, []byte(readLine+"\n"+opLine+"\n"), 0o600))
	address := platformtest.FreeAddr(t)
	p.EntryYAML = fmt.Sprintf("api: {listen: %q, tokens: %q}\n", address, tokens)
	p.start("a")
	p.await("a", "a guest", func(s api.PairStatus) bool { return s.Role == "speaker" && s.VM != nil })
	pool := x509.NewCertPool()
	pool.AddCert(p.CA.Cert)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: pool, ServerName: "a"}}}
	for _, c := range []struct {
		token, upgrade, origin string
		want                   int
	}{
		{"", "", "", http.StatusUnauthorized},
		{reader, "", "", http.StatusForbidden}, // the log
		{operator, "", "", http.StatusOK},
		{reader, api.ConsoleProtocol, "", http.StatusForbidden},
		{operator, api.ConsoleProtocol, "https://elsewhere.example", http.StatusForbidden},
		{operator, "telnet", "", http.StatusUpgradeRequired},
		{operator, api.ConsoleProtocol, "", http.StatusSwitchingProtocols},
		{operator, api.ConsoleProtocol, "https://" + address, http.StatusSwitchingProtocols},
	} {
		r, err := http.NewRequest(http.MethodGet, "https://"+address+"/v1/pairs/g/console", nil)
		must.OK(t, err)
		r.Header.Set("Authorization", "Bearer "+c.token)
		if c.upgrade != "" {
			r.Header.Set("Connection", "Upgrade")
			r.Header.Set("Upgrade", c.upgrade)
		}
		if c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		resp, err := client.Do(r)
		must.OK(t, err)
		if resp.Body.Close(); resp.StatusCode != c.want {
			t.Errorf("upgrade %q from %q: %s, want %d", c.upgrade, c.origin, resp.Status, c.want)
		}
	}
}
