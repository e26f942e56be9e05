package notify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/internal/test/must"
)

// standIns check a request by the service's documentation, and return what its users would read.
var standIns = map[string]func(r *http.Request, body []byte) (string, error){
	"slack": func(r *http.Request, body []byte) (string, error) {
		var m struct{ Text string }
		err := decodeJSON(r, body, &m)
		if m.Text == "" || utf8.RuneCountInString(m.Text) > 4000 || strings.ContainsAny(m.Text, "<>") {
			err = errors.New("no_text, too long, or with a control sequence")
		}
		return strings.NewReplacer("&lt;", "<", "&gt;", ">", "&amp;", "&").Replace(m.Text), err
	},
	"discord": func(r *http.Request, body []byte) (string, error) {
		var m struct {
			Content  string
			Mentions struct{ Parse []string } `json:"allowed_mentions"`
		}
		err := decodeJSON(r, body, &m)
		if m.Content == "" || utf8.RuneCountInString(m.Content) > 2000 || m.Mentions.Parse == nil || len(m.Mentions.Parse) > 0 {
			err = errors.New("empty, longer than 2000, or it would notify @everyone")
		}
		var shown strings.Builder
		for rest := []rune(m.Content); len(rest) > 0; rest = rest[1:] {
			if rest[0] == '\\' && len(rest) > 1 {
				rest = rest[1:]
			} else if strings.ContainsRune("*_`~", rest[0]) {
				continue // markup
			}
			shown.WriteRune(rest[0])
		}
		return shown.String(), err
	},
	"teams": func(r *http.Request, body []byte) (string, error) {
		var m struct {
			Type        string
			Attachments []struct {
				ContentType string
				Content     struct {
					Type, Version string
					Body          []struct{ Inlines []struct{ Type, Text string } }
				}
			}
		}
		if err := decodeJSON(r, body, &m); err != nil || m.Type != "message" || len(m.Attachments) != 1 || len(body) > 28000 {
			return "", errors.Join(err, errors.New("no message with a card, or larger than 28 KB"))
		}
		a := m.Attachments[0]
		if a.ContentType != "application/vnd.microsoft.card.adaptive" || a.Content.Type != "AdaptiveCard" || a.Content.Version == "" {
			return "", errors.New("no adaptive card")
		}
		var shown string
		for _, block := range a.Content.Body {
			shown += block.Inlines[0].Text + "\n"
		}
		return shown, nil
	},
	"ntfy": func(r *http.Request, body []byte) (string, error) {
		title, err := new(mime.WordDecoder).DecodeHeader(r.Header.Get("Title"))
		if len(body) >= 4096 || !utf8.Valid(body) || json.Valid(body) || !slices.Contains([]string{"default", "high"}, r.Header.Get("Priority")) {
			err = errors.New("it would be an attachment, or raw JSON")
		}
		return title + "\n" + string(body), err
	},
	"gotify": func(r *http.Request, body []byte) (string, error) {
		var m struct {
			ID             uint // a text here is refused
			Title, Message string
			Priority       int
		}
		err := decodeJSON(r, body, &m)
		if m.Message == "" || m.Priority < 4 {
			err = errors.New("message is required, or the phone would be silent")
		}
		return m.Title + "\n" + m.Message, err
	},
}

func decodeJSON(r *http.Request, body []byte, to any) error {
	if r.Header.Get("Content-Type") != "application/json" {
		return errors.New("wrong content type")
	}
	return json.Unmarshal(body, to)
}

// TestServices: each service shows short, long and hostile messages as they are.
func TestServices(t *testing.T) {
	const reason = "<!channel> @everyone *é* `x` state_dir & [a](b)"
	event := Event{Event: string(NotServed), VM: "web_1", Host: "a", Condition: NotServed, Reason: reason}
	for service, standIn := range standIns {
		shown := make(chan string, 1)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			text, err := standIn(r, body)
			if shown <- text; err != nil {
				t.Errorf("%s: %v", service, err)
			}
		}))
		cfg := &config.Notify{Webhook: config.Webhook{URL: server.URL, Service: service}}
		for _, m := range []Message{
			write("a", start, []Event{event}), write("a", start, slices.Repeat([]Event{event}, 60)),
			writeAlerts("a", start, []Alert{{Name: "ColodStorageLow", Title: "é is full", Reason: reason}}),
		} {
			_, err := post(t.Context(), cfg, m)
			must.OK(t, err)
			if text := <-shown; !strings.HasPrefix(text, m.Subject+"\n") || !strings.Contains(text, "Reason: "+reason+"\n") {
				t.Errorf("%s shows\n%.600s", service, text)
			}
		}
		server.Close()
	}
}

// TestDetectService connects to none of these addresses.
func TestDetectService(t *testing.T) {
	for address, want := range map[string]string{
		"https://discord.com/api/webhooks/1/x":                  "discord",
		"https://discord.com/api/webhooks/1/x/slack":            "slack",
		"https://notdiscord.com/api/webhooks/1/x":               "json",
		"https://hooks.slack.com/services/T/B/x":                "slack",
		"https://hooks.slack.com/triggers/T/1/x":                "json",
		"https://prod-1.westeurope.logic.azure.com:443/x":       "teams",
		"https://x.environment.api.powerplatform.com/workflows": "teams",
		"https://ntfy.sh/x":                                     "ntfy",
		"https://ntfy.sh/x?tpl=yes&m={{.text}}":                 "json",
		"https://gotify.example.org/message?token=x":            "gotify",
		"https://hooks.example.org/message?token=x":             "json",
	} {
		u, err := url.Parse(address)
		must.OK(t, err)
		if got := detectService(u, nil); got != want {
			t.Errorf("%s is taken for %s, want %s", address, got, want)
		}
		if want != "json" && want != "teams" {
			continue
		}
		body, _, err := encode("auto", u, nil, hostile())
		must.OK(t, err)
		plain, _ := json.Marshal(hostile())
		if !strings.HasPrefix(string(body), strings.TrimSuffix(string(plain), "}")) {
			t.Errorf("%s no longer gets colod's JSON: %s", address, body)
		}
	}
}

// TestWebhookKeepsSecrets: whatever a receiver repeats, log and status have its code only.
func TestWebhookKeepsSecrets(t *testing.T) {
	for _, code := range []int{200, 404} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(code)
			fmt.Fprintf(w, "Cannot POST %s, %s, %s, %s, %s", r.URL.Path, url.QueryEscape(r.URL.Path), r.URL.Query(), r.Header.Get("Authorization"), r.Header.Get("X-Key"))
		}))
		out, headers := &log{}, filepath.Join(t.TempDir(), "headers")
		put(t, headers, "\ufeffX-Key: SECRET4\r\n\r\nX-Site: 1\r\n")
		address := strings.Replace(server.URL, "//", "//user:SECRET3@", 1) + "/api/webhooks/42/SECRET1?wait=true&sig=SECRET%2B2"
		n := Start(Options{
			Config: &config.Notify{After: config.Duration(time.Nanosecond), Webhook: config.Webhook{URL: address, HeaderFile: headers}},
			Host:   "a", StateDir: t.TempDir(), Log: zerolog.New(out),
			Look: func() []VM { return []VM{{Name: "g", Condition: Unprotected, Primary: "a", Ours: true}} },
		})
		eventually(t, "the answer", func() bool { return strings.Contains(out.String(), fmt.Sprint("answered ", code)) })
		if seen := fmt.Sprint(out, n.Problems()["webhook"](context.Background())); strings.Contains(seen, "SECRET") || strings.Contains(seen, "Cannot POST") {
			t.Errorf("log and status: %s", seen)
		}
		tried, err := n.Test(t.Context())
		must.OK(t, err)
		if a := tried[0].Answer; !strings.Contains(a, "Cannot POST") || strings.Contains(a, "SECRET") || strings.Contains(a, encoded("user:SECRET3")) {
			t.Errorf("the test shows %s", a)
		}
		n.Close()
		server.Close()
	}
}

func TestCommandKeepsSecrets(t *testing.T) {
	script := `echo "no answer of https://u:SECRET1@sms.example.org/send/SECRET2?key=SECRET3 for ${1##*/}"; exit 1`
	file := filepath.Join(t.TempDir(), "send")
	put(t, file, script)
	_, err := run(t.Context(), []string{"sh", file, "https://push.example.org/SECRET4"}, hostile())
	if err == nil || strings.Contains(err.Error(), "SECRET") || !strings.Contains(err.Error(), "no answer of https://sms.example.org") {
		t.Errorf("%v", err)
	}
}

// TestMisplacedSecrets: errors reach the log and the status, wherever the configuration has the
// token.
func TestMisplacedSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "send")
	put(t, file, `echo "Cannot POST /hooks/${1##*/}"; exit 1`)
	for _, command := range [][]string{
		{"sh", file, "--url=https://push.example.org/hooks/SECRET1"},
		{"sh", "-c", "sh " + file + " 'https://push.example.org/hooks/SECRET2'"},
		{"sh " + file + " -u user:SECRET3 https://push.example.org/hooks/SECRET4"},
	} {
		if _, err := run(t.Context(), command, hostile()); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%q: %v", command, err)
		}
	}
	_, err := readHeaders(filepath.Join(t.TempDir(), "Authorization: Bearer SECRET5"))
	if err == nil || strings.Contains(err.Error(), "SECRET") || !strings.Contains(err.Error(), "header_file: no such file") {
		t.Errorf("a header in place of its file: %v", err)
	}
}

// FuzzEncode: no text makes a service refuse the message.
func FuzzEncode(f *testing.F) {
	f.Add("web1", "disk <0> & *", uint8(1))
	f.Add("\xff@here", strings.Repeat("é_<", 400), uint8(200))
	f.Fuzz(func(t *testing.T, vm, reason string, n uint8) {
		m := write("a", start, slices.Repeat([]Event{{Event: TakenOver, VM: vm, Reason: reason}}, int(n)+1))
		for service, standIn := range standIns {
			body, header, err := encode(service, nil, nil, m)
			must.OK(t, err)
			if _, err := standIn(&http.Request{Header: header}, body); err != nil {
				t.Errorf("%s: %v", service, err)
			}
		}
	})
}
