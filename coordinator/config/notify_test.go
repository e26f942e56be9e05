package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestNotify: colod config check names each mistake below notify with its place, and a daemon runs
// all the same, with what is right.
func TestNotify(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"notify:\n  mail: {to: [admin@example.org]}", ""},
		{"notify:\n  mail:\n    to: [admin]", `3:10: notify.mail.to[0]: "admin" is not a mail address; write for example admin@example.org`},
		{"notify:\n  mail:\n    to: [\"a@example.org\\r\\nBcc: b@example.org\"]", `3:10: notify.mail.to[0]: "a@example.org\r\nBcc: b@example.org" is not a mail address`},
		{"notify:\n  mail:\n    server: mail.example.org:587", `notify.mail.to: the key is missing; add it, for example to: [admin@example.org]`},
		{"notify:\n  mail: {to: [a@example.org], server: mail}", `notify.mail.server: "mail" is not an address with a port`},
		{"notify:\n  mail: {to: [a@example.org], user: x}", "notify.mail: user and password_file belong together; give both, or neither"},
		{"notify:\n  mail: {to: [a@example.org], user: x, password_file: p}", "notify.mail.tls: the password would be sent without encryption; write starttls or tls"},
		{"notify:\n  mail: {to: [a@example.org], password: SECRET}", "notify.mail.password: unknown key"},
		{"notify:\n  webhook: https://hooks.example.org/SECRET", "notify.webhook: a mapping is expected here; with the keys url, header_file"},
		{"notify:\n  webhook: {url: 'hooks.example.org/SECRET'}", "notify.webhook.url: this is not a web address; write for example https://hooks.example.org/colod"},
		{"notify:\n  webhook: {url: 'https://hooks.example.org/SECRET', service: gotfy}", "notify.webhook.service"},
		{"notify:\n  mail: {to: [a@example.org], helo: 'a b'}", `notify.mail.helo: "a b" is not a host name`},
		{"notify:\n  mail: {to: [a@example.org], oauth_client_id: x}", "belong together; give all four"},
		{"notify:\n  mail: {to: [a@example.org], tls: tls, user: x, password_file: p, oauth_client_id: x, oauth_url: 'http://example.org'}", "not an address with https"},
		{"notify:\n  command: mailx", "notify.command: a list is expected here"},
		{"notify:\n  after: 1ms", "notify.after: 1ms is out of range; use 1s to 24h"},
		{"notify:\n  ignore: [ColodPeerLost, ColodStorageLo]", `notify.ignore[1]: "ColodStorageLo" is no alert that can be ignored; did you mean ColodStorageLow?`},
		{"notify:\n  mial: {}", "notify.mial: unknown key; did you mean mail?"},
		{"notify: yes", "notify: a mapping is expected here"},
	} {
		path := filepath.Join(t.TempDir(), "colod.yaml")
		text := c.text + "\n" + strings.Replace(Example(), "\n# notify:", "\n# none:", 1)
		must.OK(t, os.WriteFile(path, []byte(text), 0o600))
		if _, err := Check(path, nil); c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "SECRET")) {
			t.Errorf("%s\nis refused with %v\nwant %s", c.text, err, c.want)
		}
		cfg, err := Load(path)
		if err != nil || len(cfg.Pairs) != 1 || len(cfg.Warnings) == 0 != (c.want == "") {
			t.Errorf("%s\nkeeps colod from running: %v", c.text, err)
		}
	}
	// One mistake costs one way.
	cfg, err := Parse("/etc/colod/colod.yaml", []byte("notify:\n  mail: {to: [a@example.org]}\n  webhook: {url: x}\n  command: [sms]\n"+Example()))
	if err != nil || !cfg.Notify.Mail.Used() || cfg.Notify.Webhook.Used() || len(cfg.Notify.Command) != 1 {
		t.Errorf("%+v, %v", cfg.Notify, err)
	}
}
