package coordinator

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/compare"
	"colod/coordinator/api"
	"colod/coordinator/server"
	"colod/internal/frame"
	"colod/internal/test/must"
	"colod/proxy"
)

// The marked bytes are what the VM's clients would not want anybody to read.
const (
	secretCookie = "Zq7xKfW2mB9tLr4s"
	secretTwin   = "Yd3vHnP8cJ6gTe1u"
)

// leaks names the forms in which b holds a secret.
func leaks(b []byte) (forms []string) {
	for _, s := range []string{secretCookie, secretTwin} {
		for name, form := range map[string]string{"plain": s, "hexadecimal": hex.EncodeToString([]byte(s)), "base64": base64.StdEncoding.EncodeToString([]byte(s))[:20]} {
			if bytes.Contains(bytes.ToLower(b), bytes.ToLower([]byte(form))) {
				forms = append(forms, name)
			}
		}
	}
	return forms
}

// waysOut asks for everything that the API gives to readers, and searches the log and the files of
// a host. It returns where the VM's secrets were found.
func waysOut(t *testing.T, p *testPair, n *testHost) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	note := func(where string, b []byte) {
		if forms := leaks(b); len(forms) > 0 {
			found[where] = forms
		}
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", n.cfg.API.Socket)
	}}}
	asked := 0
	for _, pattern := range server.New(server.Options{Config: n.cfg}).Routes().Patterns {
		path, ok := strings.CutPrefix(pattern, "GET ")
		if !ok {
			continue
		}
		path = strings.NewReplacer("{name}", "g", "{$}", "").Replace(path)
		switch path {
		case "/v1/events", "/v1/pairs/g/checkpoints":
			path += "?follow=false&since=all"
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // some never end
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod"+path, nil)
		must.OK(t, err)
		resp, err := client.Do(r)
		if err == nil {
			b, _ := io.ReadAll(resp.Body) // as much as comes in the time
			resp.Body.Close()
			note("GET "+path, b)
			asked++
		}
		cancel()
	}
	if asked < 10 {
		t.Errorf("only %d routes have answered", asked)
	}
	var rec bytes.Buffer
	_, err := n.client.Record(t.Context(), "g", "", time.Second, &rec)
	note("recording", fmt.Appendf(rec.Bytes(), "%v", err))
	note("log", []byte(n.log.String()))
	note("service manager", []byte(n.notes.String()))
	tree, err := readLiveTree(os.DirFS(filepath.Join(p.Dir, n.name)))
	must.OK(t, err)
	for path, file := range tree {
		note("file "+filepath.Base(path), file.Data)
	}
	return found
}

// TestSecretsOfTheVM: what the two copies have sent can be read only where reports.payload
// allows it.
func TestSecretsOfTheVM(t *testing.T) {
	t.Parallel()
	for _, payload := range []string{"full", "redact", "none"} {
		t.Run(payload, func(t *testing.T) {
			p := newTestPair(t)
			p.EntryYAML = fmt.Sprintf("reports: {payload: %s}\n", payload)
			a := p.start("a")
			p.start("b")
			p.protected("a", "b")
			said := func(s string) []byte {
				return []byte("HTTP/1.1 200 OK\r\nServer: x\r\nSet-Cookie: " + s + "=1; id=" + s + "\r\n\r\n" + `{"` + s + `": "` + s + `"}`)
			}
			at := bytes.Index(said(secretCookie), []byte(secretCookie))
			v := compare.Divergence{ID: 1, Reason: compare.ReasonPayload, Epoch: 1, Final: true, Exact: true, Position: 40,
				Key:     frame.FlowKey{Kind: frame.KindTCP, GuestPort: 80, PeerPort: 40000, Proto: 6},
				Primary: []byte(secretCookie), Secondary: []byte(secretTwin), PrimaryAround: said(secretCookie), SecondaryAround: said(secretTwin), Around: at}
			a.plat.DataPath().Tell(proxy.Diverged{Divergence: v})
			v.ID, v.Around = 2, bytes.LastIndex(v.PrimaryAround, []byte(secretCookie))
			a.plat.DataPath().Tell(proxy.Diverged{Divergence: v})
			p.await("a", "the checkpoint", func(s api.PairStatus) bool { return s.Checkpoints.Reasons["payload"] > 0 && s.State == "protected" })
			for end := time.Now().Add(patience); ; time.Sleep(10 * time.Millisecond) {
				st, err := a.client.ReportStats(t.Context(), "g")
				if err == nil && st.Reports.Written == 2 {
					break
				}
				if time.Now().After(end) {
					t.Fatalf("reports: %+v, %v", st, err)
				}
			}
			found := waysOut(t, p, a)
			if payload != "full" {
				if len(found) > 0 {
					t.Errorf("secrets in %v", found)
				}
				return
			}
			// Where it is allowed the same search does find them; the log never holds any.
			for _, where := range []string{"GET /v1/status", "GET /v1/pairs/g/reports"} {
				if found[where] == nil {
					t.Errorf("nothing in %s: %v", where, found)
				}
			}
			if found["log"] != nil {
				t.Errorf("the log holds secrets: %v", found["log"])
			}
			// Once the setting is another, it also covers what was written before.
			a.stop(t)
			p.EntryYAML = "reports: {payload: none}\n"
			a = p.start("a")
			p.await("a", "the pair", func(s api.PairStatus) bool { return s.State != "" })
			for where, forms := range waysOut(t, p, a) {
				if !strings.HasPrefix(where, "file ") {
					t.Errorf("%s has secrets of before: %v", where, forms)
				}
			}
		})
	}
}
