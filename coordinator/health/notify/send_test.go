package notify

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/health/notify/notifytest"
)

const password = "correct horse battery"

// listen starts a mail server that ends with the test.
func listen(t *testing.T, s *notifytest.MailServer) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	s.Start(l)
}

// secured is a TLS server's configuration, and a file with its authority.
func secured(t *testing.T) (*tls.Config, string) {
	t.Helper()
	s := httptest.NewTLSServer(nil) // it has a certificate for 127.0.0.1
	defer s.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	put(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})))
	return &tls.Config{Certificates: s.TLS.Certificates}, ca
}

func put(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// hostile has what could do harm in a header, in JSON and in a shell.
func hostile() Message {
	return write("a", start, []Event{{
		Event: string(Unprotected), VM: "web1\r\nBcc: thief@example.org", Host: "a", Condition: Unprotected, Since: start,
		Reason: "disk \"0\"\r\n.\r\nMAIL FROM:<x>\n$(touch /tmp/owned) `id` ; é \x1b[31m",
	}})
}

func TestMail(t *testing.T) {
	setHostname(t, "without-domain")
	encrypt, ca := secured(t)
	file := filepath.Join(t.TempDir(), "password")
	put(t, file, password+"\n")
	for name, c := range map[string]struct {
		sink notifytest.MailServer
		set  func(*config.Mail)
		want string // in the session
		err  string
	}{
		"local":                 {want: "MAIL FROM:<colod@a.example>"},
		"STARTTLS and LOGIN":    {sink: notifytest.MailServer{Encrypt: encrypt, Auth: "LOGIN"}, set: func(m *config.Mail) { m.TLS, m.User = "starttls", "colod" }, want: "login " + password},
		"STARTTLS and PLAIN":    {sink: notifytest.MailServer{Encrypt: encrypt, Auth: "LOGIN PLAIN"}, set: func(m *config.Mail) { m.TLS, m.User = "starttls", "colod" }, want: "AUTH PLAIN"},
		"no TLS for a password": {sink: notifytest.MailServer{Auth: "LOGIN"}, set: func(m *config.Mail) { m.TLS, m.User = "none", "colod" }, err: "unencrypted connection"},
		"no STARTTLS":           {set: func(m *config.Mail) { m.TLS = "starttls" }, err: "does not offer STARTTLS"},
		"the password is wrong": {sink: notifytest.MailServer{Encrypt: encrypt, Auth: "PLAIN", Refuse: "AUTH"}, set: func(m *config.Mail) { m.TLS, m.User = "starttls", "colod" }, err: `refuses the user colod: 535 "no: AUTH PLAIN ***`},
		"the recipient is not":  {sink: notifytest.MailServer{Refuse: "RCPT"}, err: "refuses the recipient admin@example.org: 535"},
	} {
		t.Run(name, func(t *testing.T) {
			listen(t, &c.sink)
			cfg := &config.Notify{CA: ca, Mail: config.Mail{To: []string{"admin@example.org"}, Server: c.sink.Addr, TLS: "auto", PasswordFile: file}}
			if c.set != nil {
				c.set(&cfg.Mail)
			}
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			answer, err := sendMail(ctx, cfg, "a.example", hostile())
			if c.err != "" {
				if err == nil || !strings.Contains(err.Error(), c.err) || strings.Contains(err.Error(), base64.StdEncoding.EncodeToString([]byte(password))[:12]) {
					t.Fatalf("error %v, want %q", err, c.err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			session := <-c.sink.Got
			if !strings.Contains(answer, "accepted it for admin@example.org") || !strings.Contains(session, c.want) || strings.Count(session, "\nMAIL FROM") != 1 {
				t.Errorf("answer %q, session\n%s", answer, session)
			}
			header, subject, text, err := notifytest.Letter(session)
			if err != nil {
				t.Fatal(err)
			}
			if subject != `colod: web1\r\nBcc: thief@example.org is unprotected` || header.Get("Bcc") != "" {
				t.Errorf("subject %q, header %v", subject, header)
			}
			if text != hostile().Text || !strings.Contains(text, `Reason: disk "0"\r\n.\r\nMAIL FROM:<x>\n$(touch /tmp/owned)`) || !strings.Contains(text, "é") {
				t.Errorf("text\n%s", text)
			}
		})
	}
}

// TestLaterRecipient: a recipient whom the server lets wait gets the message later, and the others
// do not get it twice.
func TestLaterRecipient(t *testing.T) {
	s := &notifytest.MailServer{Mood: func(session string) string {
		if strings.HasSuffix(session, "RCPT TO:<full@example.org>\r\n") {
			return "452 the mailbox is full"
		}
		return ""
	}}
	listen(t, s)
	cfg := &config.Notify{Mail: config.Mail{To: []string{"full@example.org", "admin@example.org"}, Server: s.Addr, TLS: "none"}}
	m, r := hostile(), new(refusal)
	_, err := sendMail(t.Context(), cfg, "a", m)
	if !errors.As(err, &r) || !r.taken || len(r.later) != 1 || !strings.Contains(err.Error(), "refuses the recipient full@example.org: 452") {
		t.Fatalf("one has a full mailbox: %v, %+v", err, r)
	}
	if got := <-s.Got; !strings.Contains(got, "Subject:") {
		t.Errorf("the other one gets nothing: %s", got)
	}
	s.Mood, m.left = nil, r.later
	if _, err := sendMail(t.Context(), cfg, "a", m); err != nil {
		t.Fatal(err)
	}
	if got := <-s.Got; !strings.Contains(got, "RCPT TO:<full@") || strings.Contains(got, "RCPT TO:<admin@") {
		t.Errorf("the second time: %s", got)
	}
}

func TestWebhook(t *testing.T) {
	const token = "s3cr3t-t0k3n"
	var code int
	var got Message
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token || r.Method != http.MethodPost {
			t.Errorf("%s with %v", r.Method, r.Header)
		}
		got = Message{}
		if err := json.NewDecoder(r.Body).Decode(&got); err != nil {
			t.Error(err)
		}
		w.Header().Set("Location", "https://elsewhere.example/")
		w.WriteHeader(code)
		fmt.Fprintf(w, "seen %s at %s", r.Header.Get("Authorization"), r.URL)
	}))
	defer server.Close()
	dir := t.TempDir()
	ca, header := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "header")
	put(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	put(t, header, "Authorization: Bearer "+token+"\nX-Site: 1\n")
	cfg := &config.Notify{CA: ca, Webhook: config.Webhook{URL: server.URL + "/hooks/T0P-S3CR3T", HeaderFile: header}}
	sent := hostile()
	for _, code = range []int{200, 302, 500} {
		answer, err := post(t.Context(), cfg, sent)
		if err != nil {
			answer = err.Error()
		}
		if (err == nil) != (code == 200) || !strings.Contains(answer, fmt.Sprint("answered ", code)) || strings.Contains(answer, token) || strings.Contains(answer, "T0P-") {
			t.Errorf("%d: %q, %v", code, answer, err)
		}
		if len(got.Events) != 1 || got.Text != sent.Text || got.ID != sent.ID {
			t.Errorf("got %+v", got)
		}
	}
	cfg.CA = ""
	if _, err := post(t.Context(), cfg, sent); err == nil || !strings.Contains(err.Error(), "name the certificate of its authority in notify.ca") {
		t.Errorf("with an unknown authority: %v", err)
	}
	server.Close()
	if _, err := post(t.Context(), cfg, sent); err == nil || strings.Contains(err.Error(), "T0P-") {
		t.Errorf("without a server: %v", err)
	}
}

func TestCommand(t *testing.T) {
	dir := t.TempDir()
	out := filepath.Join(dir, "out")
	m := hostile()
	script := `cat >"$1"; printf '%s\n%s' "$COLOD_SUBJECT" "$COLOD_JSON" >>"$1"; echo "password is $2"`
	answer, err := run(t.Context(), []string{"sh", "-c", script, "sh", out, password}, m)
	if err != nil || strings.Contains(answer, password) || !strings.Contains(answer, "ended without an error") {
		t.Fatalf("%q, %v", answer, err)
	}
	got, err := os.ReadFile(out)
	body, _ := json.Marshal(m)
	if want := m.Text + m.Subject + "\n" + string(body); err != nil || string(got) != want {
		t.Errorf("%v, the command got\n%s\nwant\n%s", err, got, want)
	}
	if _, err := run(t.Context(), []string{"sh", "-c", "echo no modem; exit 3"}, m); err == nil || !strings.Contains(err.Error(), "exit status 3; its output: no modem") {
		t.Errorf("a command that fails: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	began := time.Now()
	if _, err := run(ctx, []string{"sh", "-c", "sleep 60 & sleep 60"}, m); err == nil || time.Since(began) > 10*time.Second {
		t.Errorf("a command that does not end: %v after %s", err, time.Since(began))
	}
}
