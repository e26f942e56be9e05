package coordinator

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/server/web"
	"colod/internal/test/must"
)

// TestReaderGetsNoArguments: no route shows the role read a value of vm.args, whether it is pending
// or was refused, and whichever host has the answer. The role operate sees it.
func TestReaderGetsNoArguments(t *testing.T) {
	t.Parallel()
	const secret = "Zq7xKfW2mB9t"
	p := newProtectedPair(t)
	vm, tokens := p.hosts["a"].daemon.roster.VMNames()[0], map[web.Role]string{}
	for _, role := range []web.Role{web.Read, web.Operate} {
		token, line, err := web.NewToken(role.String(), role)
		must.OK(t, err)
		p.mustSet("a", "", "api.tokens."+role.String(), strings.TrimPrefix(line, role.String()+" "))
		tokens[role] = token
	}
	for _, host := range []string{"a", "b"} {
		p.mustSet(host, vm, "vm.args", `["-smbios", "type=11,value=`+host+secret+`"]`)
		if _, err := p.hosts[host].client.ChangeSite(t.Context(), api.SiteChange{Pair: vm, Set: map[string]string{"vm.args": `["-unknown", "` + secret + `"]`}}); err == nil {
			t.Fatal("an unknown option is accepted")
		}
	}
	address := platformtest.FreeAddr(t)
	p.hosts["a"].daemon.server.SetListen(address)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	get := func(role web.Role, path string) (text string, err error) {
		req, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+address+path+"?follow=false", nil)
		must.OK(t, err)
		req.Header.Set("Authorization", "Bearer "+tokens[role])
		resp, err := client.Do(req)
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		return string(body), err
	}
	p.await("a", "the API", func(api.PairStatus) bool { _, err := get(web.Read, "/v1/status"); return err == nil })
	hidden := 0
	for pattern, role := range web.ListRights() {
		if role != web.Read {
			continue
		}
		path := strings.NewReplacer("GET ", "", "{name}", vm, "{host}", "b").Replace(pattern)
		text, err := get(web.Read, path)
		if at := strings.Index(text, secret); err != nil || at >= 0 {
			t.Errorf("%s: %v, %s", path, err, text[max(0, at-100):max(0, at)])
		}
		if whole, _ := get(web.Operate, path); strings.Contains(whole, secret) && strings.Contains(text, "(hidden)") {
			hidden++
		}
	}
	if hidden < 6 {
		t.Errorf("only %d routes show the value to the role operate, and hide it from the role read", hidden)
	}
}
