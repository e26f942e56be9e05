package config

import (
	"fmt"
	"net"
	"net/mail"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"
)

// This file has the section notify: its keys, and their checks. A checker (validate.go) collects
// findings, each with its key, what is wrong, and how to fix it.

// Notify configures who gets a message when a VM is in danger.
type Notify struct {
	After   Duration `yaml:"after" default:"5m" doc:"How long a VM may be unprotected before a message is sent, and how long a fault such as an unreachable witness may last. Takeovers and interruptions of the service are reported within 30s. If takeovers repeat within a day, their messages can wait for up to an hour."`
	Mail    Mail     `yaml:"mail" doc:"Mail to people."`
	Webhook Webhook  `yaml:"webhook" doc:"A web address that gets each message by POST: Slack, Discord, Teams, ntfy, Gotify, or a program of your own."`
	Command []string `yaml:"command" list:"verbatim" doc:"Program and arguments. It gets the text on standard input, the subject in COLOD_SUBJECT, and all of it as JSON in COLOD_JSON. It runs as the user colod, within the limits of colod's service. Keep a password in a file that the program reads, because every user of the host can see the arguments."`
	Ignore  []string `yaml:"ignore" doc:"Alerts that send no message, such as ColodManyCheckpoints. Messages about the state of a VM are always sent."`
	CA      string   `yaml:"ca" default:"" doc:"Certificate of an authority that signed the certificates of your own mail or web server."`
}

// Mail configures messages by mail.
type Mail struct {
	To            []string `yaml:"to" required:"true" example:"[admin@example.org]" doc:"Addresses of the recipients."`
	From          string   `yaml:"from" default:"" doc:"Address of the sender; empty means the user, if that is an address, and otherwise colod at this host's name."`
	Server        string   `yaml:"server" default:"localhost:25" doc:"Mail server and port, such as mail.example.org:587. The default is a mail server on this host."`
	TLS           string   `yaml:"tls" default:"auto" enum:"auto,starttls,tls,none" doc:"Encryption. auto means tls on port 465, none to this host, and otherwise starttls, which is then required."`
	User          string   `yaml:"user" default:"" doc:"User name for the mail server; empty means without a password."`
	PasswordFile  string   `yaml:"password_file" default:"" doc:"File with the password, or with the client secret for oauth_url. The user colod must be able to read it."`
	Helo          string   `yaml:"helo" default:"" doc:"Name with which this host greets the mail server. Empty means its name with the domain, or else its address."`
	OAuthURL      string   `yaml:"oauth_url" default:"" doc:"Address that gives tokens, for a mail server that takes no passwords. Microsoft 365: https://login.microsoftonline.com/TENANT/oauth2/v2.0/token."`
	OAuthClientID string   `yaml:"oauth_client_id" default:"" doc:"ID of the application that is registered for oauth_url."`
	OAuthScope    string   `yaml:"oauth_scope" default:"https://outlook.office365.com/.default" doc:"Scope of the token. The default is that of Microsoft 365."`
}

// Webhook configures messages to a web address.
type Webhook struct {
	URL        string `yaml:"url" required:"true" example:"https://hooks.example.org/colod" doc:"The address. Logs and colod status show its host only."`
	HeaderFile string `yaml:"header_file" default:"" doc:"File with HTTP headers, one per line, such as 'Authorization: Bearer TOKEN'. The user colod must be able to read it."`
	Service    string `yaml:"service" default:"auto" enum:"auto,json,slack,discord,teams,ntfy,gotify" doc:"Form of the request. auto knows the public services by their address, and hosts called ntfy or gotify. Others get json, which is colod's own form."`
}

// Used reports whether any recipient is configured.
func (n *Notify) Used() bool { return n.Mail.Used() || n.Webhook.Used() || len(n.Command) > 0 }

// Used reports whether mail is to be sent.
func (m *Mail) Used() bool { return len(m.To) > 0 }

// Used reports whether there is an address.
func (w *Webhook) Used() bool { return w.URL != "" }

// Sender returns the address from which the given host sends mail.
func (m *Mail) Sender(host string) string {
	switch {
	case m.From != "":
		return m.From
	case strings.Contains(m.User, "@"): // many servers accept no other sender
		return m.User
	case strings.Contains(host, "."):
		return "colod@" + host
	}
	if hostname, err := os.Hostname(); err == nil && ValidNodeName(hostname) {
		return "colod@" + hostname
	}
	return "colod@localhost"
}

// Security is how the connection to the mail server is encrypted: starttls, tls or none.
func (m *Mail) Security() string {
	host, port, _ := net.SplitHostPort(m.Server)
	ip := net.ParseIP(host)
	switch {
	case m.TLS != "auto":
		return m.TLS
	case port == "465":
		return "tls"
	case host == "localhost" || ip != nil && ip.IsLoopback():
		return "none"
	}
	return "starttls"
}

func (ck checker) notify(n *Notify) {
	if n.After.D() < time.Second || n.After.D() > 24*time.Hour {
		ck.bad("notify.after", fmt.Sprintf("%s is out of range", n.After), "use 1s to 24h")
	}
	// Only a bare address is accepted, without a person's name or angle brackets.
	checkMailAddress := func(key, address string) {
		a, err := mail.ParseAddress(address)
		if ck.has(key) && (err != nil || a.Address != address || strings.ContainsAny(address, "<>\r\n")) {
			ck.bad(key, fmt.Sprintf("%q is not a mail address", address), "write for example admin@example.org")
		}
	}
	if ck.has("notify.mail.to") && len(n.Mail.To) == 0 {
		ck.bad("notify.mail.to", "there is no recipient", "write for example [admin@example.org]")
	}
	for i, a := range n.Mail.To {
		checkMailAddress(fmt.Sprintf("notify.mail.to[%d]", i), a)
	}
	if n.Mail.From != "" {
		checkMailAddress("notify.mail.from", n.Mail.From)
	}
	ck.address("notify.mail.server", n.Mail.Server)
	if (n.Mail.User == "") != (n.Mail.PasswordFile == "") {
		ck.bad("notify.mail", "user and password_file belong together", "give both, or neither")
	} else if n.Mail.User != "" && n.Mail.Security() == "none" {
		ck.bad("notify.mail.tls", "the password would be sent without encryption", "write starttls or tls")
	}
	if m := &n.Mail; m.Helo != "" && !ValidNodeName(m.Helo) {
		ck.bad("notify.mail.helo", fmt.Sprintf("%q is not a host name", m.Helo), "write for example host1.example.org")
	}
	if m := &n.Mail; m.OAuthURL != "" || m.OAuthClientID != "" {
		if u, err := url.Parse(m.OAuthURL); m.OAuthURL == "" || m.OAuthClientID == "" || m.User == "" {
			ck.bad("notify.mail", "oauth_url, oauth_client_id, user and password_file belong together", "give all four")
		} else if err != nil || u.Scheme != "https" || u.Host == "" {
			ck.bad("notify.mail.oauth_url", "this is not an address with https", "write for example https://login.microsoftonline.com/TENANT/oauth2/v2.0/token")
		}
	}
	if ck.has("notify.webhook.url") {
		u, err := url.Parse(n.Webhook.URL)
		if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" {
			// The message omits the URL, which may hold a token.
			ck.bad("notify.webhook.url", "this is not a web address", "write for example https://hooks.example.org/colod")
		}
	}
	if len(n.Command) > 0 && n.Command[0] == "" {
		ck.bad("notify.command[0]", "the program's name is empty", "write its path")
	}
	for i, name := range n.Ignore {
		if key := fmt.Sprintf("notify.ignore[%d]", i); ck.has(key) && !slices.Contains(ignorableAlerts, name) {
			cure := "copy the name from the line Help of a message; those about the state of a VM are always sent"
			if near := nearest(name, ignorableAlerts); near != "" {
				cure = "did you mean " + near + "?"
			}
			ck.bad(key, fmt.Sprintf("%q is no alert that can be ignored", name), cure)
		}
	}
}

// ignorableAlerts are the alerts that send messages of their own. Package alerts imports this
// package, so the list cannot come from its table. A test there compares the two.
var ignorableAlerts = []string{
	"ColodArbiterNotReady", "ColodBackupFailed", "ColodBackupOverdue", "ColodCertificateEnds", "ColodClientsNetworkLost", "ColodDisksParted", "ColodEtcdCertificateEnds",
	"ColodFramesLost", "ColodGuestClockBehind", "ColodHeartbeatsRestart", "ColodHistoryLost", "ColodMaintenanceForgotten",
	"ColodManyCheckpoints", "ColodPartFailed", "ColodPathLost", "ColodPeerLost", "ColodRolesChanged", "ColodSlowRelease",
	"ColodStandsStill", "ColodStorageLow", "ColodTokenEnds", "ColodToleranceHidesTooMuch", "ColodTwoSpeakers", "ColodVMHung",
}

func isBelowNotify(key string) bool { return key == "notify" || strings.HasPrefix(key, "notify.") }

// forgive turns mistakes below notify into warnings, and switches off the affected kind of message.
// A wrong mail address must not keep a VM from starting.
func (d *decoder) forgive(n *Notify) {
	var remaining Problems
	for _, p := range d.problems {
		if !isBelowNotify(p.Key) {
			remaining = append(remaining, p)
			continue
		}
		switch subkey, _, _ := strings.Cut(strings.TrimPrefix(p.Key, "notify."), "."); {
		case subkey == "mail":
			n.Mail = Mail{}
		case subkey == "webhook":
			n.Webhook = Webhook{}
		case strings.HasPrefix(subkey, "command"):
			n.Command = nil
		case subkey == "after":
			n.After = Duration(5 * time.Minute)
		}
		d.warnings = append(d.warnings, p)
	}
	d.problems = remaining
}
