package notify

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/health/notify/notifytest"
	"colod/internal/test/must"
)

func setHostname(t *testing.T, name string) {
	hostname = func() (string, error) { return name, nil }
	t.Cleanup(func() { hostname = os.Hostname })
}

// strictly refuses as Postfix does with reject_non_fqdn_helo_hostname, and lines that are longer
// than RFC 5321 allows.
func strictly(session string) string {
	if strings.HasSuffix(session, "\r\n.\r\n") && regexp.MustCompile(`[^\n]{1000}`).MatchString(session) {
		return "500 5.5.2 line too long"
	}
	if !regexp.MustCompile(`^EHLO (\[[\d.]+\]|[\w-]+(\.[\w-]+)+)\r\n`).MatchString(session) {
		return "504 5.5.2 Helo command rejected: need fully-qualified hostname"
	}
	return ""
}

func TestStrictMailServer(t *testing.T) {
	s := &notifytest.MailServer{Mood: strictly}
	listen(t, s)
	m := write("a", start, slices.Repeat([]Event{{Event: TakenOver, VM: strings.Repeat("ü", 90)}}, 3))
	for _, c := range []struct{ hostname, host, helo, want string }{
		{"pve1.example.org", "pve1", "", "EHLO pve1.example.org\r\nMAIL FROM:<colod@pve1.example.org>"},
		{"without-domain", "a.example.org", "", "EHLO a.example.org\r\nMAIL FROM:<colod@a.example.org>"},
		{"without-domain", "a", "", "EHLO [127.0.0.1]\r\n"},
		{"localhost.localdomain", "a", "", "EHLO [127.0.0.1]\r\n"},
		{"without-domain", "a", "out.example.org", "EHLO out.example.org\r\nMAIL FROM:<colod@out.example.org>"},
	} {
		setHostname(t, c.hostname)
		cfg := &config.Notify{Mail: config.Mail{To: slices.Repeat([]string{"administrator@example.org"}, 50), Server: s.Addr, TLS: "none", Helo: c.helo}}
		_, err := sendMail(t.Context(), cfg, c.host, m)
		must.OK(t, err)
		session := <-s.Got
		if _, subject, _, err := notifytest.Letter(session); err != nil || subject != m.Subject || !strings.HasPrefix(session, c.want) {
			t.Errorf("%+v: %v, subject %q, session %.100q", c, err, subject, session)
		}
	}
}

// TestOAuth: a server that takes no passwords any more, and its token service.
func TestOAuth(t *testing.T) {
	const scope, token = "https://outlook.office365.com/.default", "ACCESS-TOKEN"
	encrypt, ca := secured(t)
	tokens := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if got := r.PostFormValue; got("grant_type") != "client_credentials" || got("client_id") != "app" || got("client_secret") != password || got("scope") != scope {
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprintf(w, `{"error": "invalid_client", "error_description": "AADSTS7000215: Invalid client secret %s"}`, got("client_secret"))
			return
		}
		fmt.Fprintf(w, `{"token_type": "Bearer", "expires_in": 3599, "access_token": %q}`, token)
	}))
	defer tokens.Close()
	s := &notifytest.MailServer{Encrypt: encrypt, Auth: "LOGIN XOAUTH2", Mood: func(session string) string {
		lines := strings.Split(session, "\r\n")
		switch last := lines[len(lines)-2]; {
		case last == "AUTH LOGIN":
			return "535 5.7.139 Authentication unsuccessful, basic authentication is disabled"
		case strings.HasPrefix(last, "AUTH") && last != "AUTH XOAUTH2 "+encoded("user=colod@example.org\x01auth=Bearer "+token+"\x01\x01"):
			return "535 5.7.3 Authentication unsuccessful: " + last
		}
		return ""
	}}
	listen(t, s)
	file := filepath.Join(t.TempDir(), "secret")
	for _, c := range []struct{ url, user, secret, err string }{
		{tokens.URL, "colod@example.org", password, ""},
		{"", "colod@example.org", password, "set notify.mail.oauth_url"},
		{tokens.URL, "colod@example.org", "old secret", "gives no token: answer 401 invalid_client AADSTS7000215: Invalid client secret ***"},
		{tokens.URL, "other@example.org", password, "unsuccessful: AUTH XOAUTH2 ***"},
	} {
		put(t, file, "\ufeff"+c.secret+"\r\n")
		_, err := sendMail(t.Context(), &config.Notify{CA: ca, Mail: config.Mail{
			To: []string{"admin@example.org"}, Server: s.Addr, TLS: "starttls", User: c.user, PasswordFile: file, OAuthURL: c.url, OAuthClientID: "app", OAuthScope: scope,
		}}, "a", hostile())
		if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if len(s.Got) != 1 {
		t.Errorf("%d mails have arrived", len(s.Got))
	}
}
