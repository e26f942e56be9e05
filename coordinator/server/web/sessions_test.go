package web

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/internal/test/must"
)

// TestSessionOutlivesTheServer: a restart ends no session, and brings none back that has ended.
func TestSessionOutlivesTheServer(t *testing.T) {
	token, line := makeToken(t, "alice", Operate)
	type host struct {
		tokens, sessions string
		now              time.Time
		guard            http.Handler
		cookie           string
	}
	rewrite := func(change func(string) string) func(*testing.T, *host) {
		return func(t *testing.T, h *host) {
			text, err := os.ReadFile(h.sessions)
			must.OK(t, err)
			must.OK(t, os.WriteFile(h.sessions, []byte(change(string(text))), 0o600))
		}
	}
	for _, c := range []struct {
		name      string
		meanwhile func(*testing.T, *host)
		want      int
	}{
		{"valid", func(_ *testing.T, h *host) { h.now = h.now.Add(sessionLasts - time.Minute) }, 200},
		{"expired", func(_ *testing.T, h *host) { h.now = h.now.Add(sessionLasts + time.Second) }, 401},
		{"signed out", func(_ *testing.T, h *host) {
			serve(h.guard, request("DELETE", "https://a"+sessionPath, "Cookie", h.cookie))
		}, 401},
		{"revoked", func(t *testing.T, h *host) { must.OK(t, os.WriteFile(h.tokens, nil, 0o640)) }, 401},
		{"cut file", rewrite(func(text string) string { return text[:len(text)-20] }), 401},
		{"later format", rewrite(func(text string) string { return strings.Replace(text, "-1\n", "-2\n", 1) }), 401},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := &host{tokens: tokensFile(t, line), sessions: filepath.Join(t.TempDir(), "sessions"), now: time.Now()}
			start := func() {
				g := NewRemote(NewTokens(h.tokens, ""))
				g.now = func() time.Time { return h.now }
				g.loadSessions(h.sessions, zerolog.Nop())
				h.guard = g.Guard(echo)
			}
			start()
			value := signIn(t, h.guard, token)
			h.cookie = cookieName + "=" + value
			if text, err := os.ReadFile(h.sessions); err != nil || strings.Contains(string(text), value) || strings.Contains(string(text), token) {
				t.Fatalf("the file has %q: %v", text, err)
			}
			c.meanwhile(t, h)
			start()
			if w := serve(h.guard, request("GET", "https://a/v1/status", "Cookie", h.cookie)); w.Code != c.want {
				t.Errorf("after the restart: %d %s, want %d", w.Code, w.Body, c.want)
			}
		})
	}
}

// TestSignInWithoutStateDir: the page is needed most on a host whose disk has failed.
func TestSignInWithoutStateDir(t *testing.T) {
	token, line := makeToken(t, "alice", Operate)
	g := NewRemote(NewTokens(tokensFile(t, line), ""))
	g.loadSessions(filepath.Join(t.TempDir(), "missing", "sessions"), zerolog.Nop())
	h := g.Guard(echo)
	if w := serve(h, request("GET", "https://a/v1/status", "Cookie", cookieName+"="+signIn(t, h, token))); w.Code != 200 {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

// signIn returns the value of a new session's cookie.
func signIn(t *testing.T, h http.Handler, token string) string {
	t.Helper()
	w := serve(h, httptest.NewRequest("POST", "https://a"+sessionPath, strings.NewReader(`{"token":"`+token+`"}`)))
	if w.Code != 200 {
		t.Fatalf("sign in: %d %s", w.Code, w.Body)
	}
	return w.Result().Cookies()[0].Value
}
