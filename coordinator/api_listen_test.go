package coordinator

import (
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/platform/platformtest"
	"colod/coordinator/supervise"
	"colod/coordinator/web"
	"colod/internal/test/must"
)

// TestSetListen starts, moves and ends the API over TLS of a running node, which lets a token of the site in.
func TestSetListen(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	p.await("a", "an answer", func(api.PairStatus) bool { return true })
	token, line, err := web.NewToken("ops", web.Read)
	must.OK(t, err)
	dir := filepath.Join(a.cfg.StateDir, "site-files")
	must.OK(t, os.MkdirAll(dir, 0o700))
	must.OK(t, os.WriteFile(filepath.Join(dir, "api.tokens"), []byte(line), 0o600))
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
		a.node.server.SetListen(listen)
		p.await("a", "the API at "+listen, func(api.PairStatus) bool {
			return answers(first) == (listen == first) && answers(second) == (listen == second)
		})
		supervised := slices.ContainsFunc(a.node.sup.Status(), func(p api.SupervisedPart) bool { return p.Part == supervise.PartAPI })
		if supervised != (listen != "") {
			t.Errorf("with listen %q, the API is supervised: %t", listen, supervised)
		}
	}
	a.stop(t)
	a.node.server.SetListen(second)
	if answers(first) || answers(second) {
		t.Error("the API answers after the end")
	}
}
