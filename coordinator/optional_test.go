package coordinator

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/server/web"
	"colod/internal/test/must"
)

// failing reports whether the host's status says that a part has failed, with a reason.
func (n *testHost) failing(t *testing.T, part, reason string) func() bool {
	return func() bool {
		st, err := n.client.Status(t.Context())
		return err == nil && slices.ContainsFunc(st.Supervision, func(s api.SupervisedPart) bool {
			return s.Part == part && s.State == "failed" && strings.Contains(s.Reason, reason)
		})
	}
}

// works reports whether the host's status says that a part works.
func (n *testHost) works(t *testing.T, part string) func() bool {
	return func() bool {
		st, err := n.client.Status(t.Context())
		return err == nil && slices.ContainsFunc(st.Supervision, func(s api.SupervisedPart) bool { return s.Part == part && s.State == "ok" })
	}
}

// TestStartWithoutOptionalParts: a bad line in the file of tokens, and ports that are in use, keep
// neither colod nor its VMs from running. The status names each fault, and each part starts without
// a restart of colod once its fault is repaired.
func TestStartWithoutOptionalParts(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	address, tokens := platformtest.FreeAddr(t), filepath.Join(p.Dir, "tokens")
	token, line, err := web.NewToken("grafana", web.Read)
	must.OK(t, err)
	must.OK(t, os.WriteFile(tokens, []byte("grafana read\n"), 0o600))
	p.EntryYAML = fmt.Sprintf("api: {listen: %q, tokens: %q}\n", address, tokens)
	var taken []net.Listener
	for _, addr := range []string{address, p.Addr["a"]} {
		ln, err := net.Listen("tcp", addr)
		must.OK(t, err)
		defer ln.Close()
		taken = append(taken, ln)
	}
	a := p.start("a")
	p.awaitState("a", "solo", "speaker")
	must.Come(t, "a word about the API's port", a.failing(t, "api", "address already in use"))
	must.Come(t, "a word about the nodes' port", a.failing(t, "listen", "address already in use"))
	for _, ln := range taken {
		ln.Close()
	}
	must.Come(t, "the nodes' port", a.works(t, "listen"))
	must.Come(t, "a word about the tokens", a.failing(t, "api", "tokens:1: 2 words"))
	must.OK(t, os.WriteFile(tokens, []byte(line+"\n"), 0o600))
	must.Come(t, "the API", a.works(t, "api"))
	c := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	r, err := http.NewRequest("GET", "https://"+address+"/v1/status", nil)
	must.OK(t, err)
	r.Header.Set("Authorization", "Bearer "+token)
	resp, err := c.Do(r)
	must.OK(t, err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("the API answers with %s", resp.Status)
	}
	p.start("b")
	p.protected("a", "b")
}
