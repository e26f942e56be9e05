package coordinator

import (
	"cmp"
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/health/alerts"
	"colod/coordinator/health/metrics"
	"colod/coordinator/health/timeline"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/server/web"
	"colod/coordinator/site"
	"colod/internal/test/must"
)

// TestSetListen starts, moves and ends the API over TLS on a running host. That API accepts a token
// of the site.
func TestSetListen(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	a := p.start("a")
	p.await("a", "an answer", func(api.PairStatus) bool { return true })
	token, line, err := web.NewToken("ops", web.Read)
	must.OK(t, err)
	p.mustSet("a", "", "api.tokens.ops", strings.TrimPrefix(line, "ops "))
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	answers := func(address string) bool {
		req, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+address+"/v1/status", nil)
		must.OK(t, err)
		req.Header.Set("Authorization", "Bearer "+token)
		resp, err := client.Do(req)
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	}
	first, second := platformtest.FreeAddr(t), platformtest.FreeAddr(t)
	for _, listen := range []string{first, first, second, "", first} {
		p.mustSet("a", "", "api.listen", listen)
		p.await("a", "the API at "+listen, func(api.PairStatus) bool {
			return answers(first) == (listen == first) && answers(second) == (listen == second)
		})
		supervised := slices.ContainsFunc(a.daemon.sup.Status(), func(p api.SupervisedPart) bool { return p.Part == supervise.PartAPI })
		if supervised != (listen != "") {
			t.Errorf("with listen %q, the API is supervised: %t", listen, supervised)
		}
	}
	_, err = a.client.ChangeSite(t.Context(), api.SiteChange{Unset: []string{"api.tokens.ops"}})
	if must.OK(t, err); answers(first) {
		t.Error("a revoked token is let in")
	}
	if e := a.daemon.timeline.FindLast(func(e *timeline.Entry) bool { return e.Kind == timeline.Configured }); !strings.HasSuffix(e.What, ": the token ops was revoked") {
		t.Errorf("the revocation reads %q", e.What)
	}
	a.stop(t)
	a.daemon.server.SetListen(second)
	if answers(first) || answers(second) {
		t.Error("the API answers after the end")
	}
}

// TestAccessEndsReachAllHosts: a token's end and a revocation that one host gets are in the other
// host's file, and that host warns of the end.
func TestAccessEndsReachAllHosts(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	_, line, err := web.NewToken("ops", web.Read)
	must.OK(t, err)
	value := strings.TrimPrefix(line, "ops ")
	if _, err := p.hosts["a"].client.ChangeSite(t.Context(), api.SiteChange{Set: map[string]string{"api.tokens.ops": value + " 2030-13-01T00:00:00Z"}}); err == nil {
		t.Error("an end that is no time is accepted")
	}
	revocation := site.NameRevocation("Jörg M/2")
	p.mustSet("a", "", "api.tokens.ops", web.AddEnd(value, time.Now().AddDate(0, 0, 20)), "api.tokens."+revocation, site.Revoked)
	p.await("b", "the warning", func(api.PairStatus) bool {
		findings := alerts.FindPresent(time.Now(), cmp.Or(p.hosts["b"].daemon.server.LastSnapshot(), new(metrics.Snapshot)))
		return slices.ContainsFunc(findings, func(f alerts.Finding) bool { return f.Title == "the token ops expires in 20 days" })
	})
	text, err := os.ReadFile(filepath.Join(p.hosts["b"].cfg.StateDir, "site-files", "api.tokens"))
	if must.OK(t, err); !strings.Contains(string(text), revocation+" revoked\n") {
		t.Errorf("host b lacks the revocation:\n%s", text)
	}
}
