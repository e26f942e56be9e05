package coordinator

import (
	"crypto/tls"
	"net/http"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/platform/platformtest"
	"colod/coordinator/supervise"
	"colod/coordinator/web"
	"colod/internal/test/must"
)

// TestSetListen starts, moves and ends the API over TLS of a running node, which lets a token of
// the site in.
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
		supervised := slices.ContainsFunc(a.node.sup.Status(), func(p api.SupervisedPart) bool { return p.Part == supervise.PartAPI })
		if supervised != (listen != "") {
			t.Errorf("with listen %q, the API is supervised: %t", listen, supervised)
		}
	}
	_, err = a.client.ChangeSite(t.Context(), api.SiteChange{Unset: []string{"api.tokens.ops"}})
	if must.OK(t, err); answers(first) {
		t.Error("a revoked token is let in")
	}
	a.stop(t)
	a.node.server.SetListen(second)
	if answers(first) || answers(second) {
		t.Error("the API answers after the end")
	}
}
