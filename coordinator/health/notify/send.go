package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/textproto"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/wneessen/go-mail/smtp"

	"colod/coordinator/config"
	"colod/coordinator/health/audit"
)

// This file sends one message by mail or through a command. webhook.go has the third way.

// limit is how long one attempt to send a message may take.
const limit = 30 * time.Second

// sender sends a message, and returns the receiver's answer. Neither the answer nor an error
// contains a password.
type sender func(context.Context, Message) (answer string, err error)

// refusal is the error of a receiver that rejects this message, but may accept the next one.
type refusal struct {
	error
	taken bool     // some recipients have received the message
	later []string // the other recipients, as far as a retry makes sense
}

// senders returns the configured ways of sending, by their keys in the configuration.
func senders(c *config.Notify, host string) map[string]sender {
	all := map[string]sender{}
	if c.Mail.Used() {
		all["mail"] = func(ctx context.Context, m Message) (string, error) { return sendMail(ctx, c, host, m) }
	}
	if c.Webhook.Used() {
		all["webhook"] = func(ctx context.Context, m Message) (string, error) { return post(ctx, c, m) }
	}
	if len(c.Command) > 0 {
		all["command"] = func(ctx context.Context, m Message) (string, error) { return run(ctx, c.Command, m) }
	}
	return all
}

// newTLSConfig returns the TLS configuration for a connection to a server. It trusts the authority
// in notify.ca in addition to the host's.
func newTLSConfig(ca, server string) (*tls.Config, error) {
	t := &tls.Config{ServerName: server, MinVersion: tls.VersionTLS12}
	if ca == "" {
		return t, nil
	}
	pem, err := os.ReadFile(ca)
	if err != nil {
		return nil, fmt.Errorf("read notify.ca: %w", err)
	}
	if t.RootCAs, err = x509.SystemCertPool(); err != nil {
		t.RootCAs = x509.NewCertPool()
	}
	if !t.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("notify.ca: %s has no certificate", ca)
	}
	return t, nil
}

// explainUntrusted adds advice to the error about a certificate that this host does not trust.
func explainUntrusted(err error) error {
	if unknown := new(x509.UnknownAuthorityError); errors.As(err, unknown) {
		return fmt.Errorf("%w; for a server of your own, name the certificate of its authority in notify.ca, otherwise install ca-certificates", err)
	}
	return err
}

func sendMail(ctx context.Context, c *config.Notify, host string, m Message) (string, error) {
	to := c.Mail
	server, port, err := net.SplitHostPort(to.Server)
	if err != nil {
		return "", err
	}
	t, err := newTLSConfig(c.CA, server)
	if err != nil {
		return "", err
	}
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", to.Server)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	mode := to.Security()
	if mode == "tls" {
		conn = tls.Client(conn, t)
	}
	s, err := smtp.NewClient(conn, server)
	if err != nil {
		return "", fmt.Errorf("port %s of %s does not answer as a mail server: %w", port, server, explainUntrusted(err))
	}
	name := to.Helo
	if name == "" {
		name = fullName(ctx, host)
	}
	if err := s.Hello(cmp.Or(name, addressLiteral(conn.LocalAddr()))); err != nil {
		return "", fmt.Errorf("%s refuses the greeting, which notify.mail.helo sets: %w", to.Server, err)
	}
	if mode == "starttls" {
		if ok, _ := s.Extension("STARTTLS"); !ok {
			return "", fmt.Errorf("%s does not offer STARTTLS: set notify.mail.tls to tls, or to none if the network to it is trusted", to.Server)
		}
		if err := s.StartTLS(t); err != nil {
			return "", fmt.Errorf("secure the connection to %s: %w", to.Server, explainUntrusted(err))
		}
	}
	if to.User != "" {
		if err := authenticate(ctx, s, c, server); err != nil {
			return "", err
		}
	}
	from := to.Sender(cmp.Or(name, host))
	if err := s.Mail("<" + from + ">"); err != nil { // go-mail adds no brackets
		return "", fmt.Errorf("%s refuses the sender %s: %w", to.Server, from, err)
	}
	var taken, later, refused []string
	for _, r := range m.recipients(to.To) {
		answer := new(textproto.Error)
		switch err := s.Rcpt("<" + r + ">"); {
		case err == nil:
			taken = append(taken, r)
			continue
		case !errors.As(err, &answer):
			return "", err
		case answer.Code < 500: // temporary, such as a full mailbox or greylisting
			later = append(later, r)
		}
		refused = append(refused, fmt.Sprintf("%s refuses the recipient %s: %s", to.Server, r, answer))
	}
	if len(taken) == 0 && len(refused) > 0 {
		return "", &refusal{error: errors.New(strings.Join(refused, "; "))}
	}
	if len(taken) > 0 {
		w, err := s.Data()
		if err == nil {
			_, err = w.Write(letter(from, to.To, m))
		}
		if err == nil {
			err = w.Close()
		}
		if err != nil {
			return "", &refusal{error: fmt.Errorf("%s refuses the message: %w", to.Server, err)}
		}
	}
	_ = s.Quit() // the server has the message already
	answer := to.Server + " accepted it for " + strings.Join(taken, ", ")
	if len(refused) > 0 {
		return "", &refusal{fmt.Errorf("%s; %s", strings.Join(refused, "; "), answer), true, later}
	}
	return answer, nil
}

// recipients returns those of all who have not received the message yet.
func (m *Message) recipients(all []string) []string {
	if m.left == nil {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(r string) bool { return !slices.Contains(m.left, r) })
}

func encoded(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// letter formats a message as a mail. Subject and text are encoded, so that nothing in them can
// begin a header.
func letter(from string, to []string, m Message) []byte {
	var b bytes.Buffer
	for _, h := range [][2]string{
		// To is folded, because a line may have at most 998 bytes.
		{"From", "colod <" + from + ">"}, {"To", strings.Join(to, ",\r\n ")},
		{"Subject", strings.ReplaceAll(mime.QEncoding.Encode("utf-8", m.Subject), "?= =?", "?=\r\n =?")},
		{"Date", m.Time.Format(time.RFC1123Z)}, {"Message-ID", "<" + m.ID + "@colod>"}, {"Auto-Submitted", "auto-generated"},
		{"MIME-Version", "1.0"}, {"Content-Type", "text/plain; charset=utf-8"}, {"Content-Transfer-Encoding", "quoted-printable"},
	} {
		fmt.Fprintf(&b, "%s: %s\r\n", h[0], h[1])
	}
	b.WriteString("\r\n")
	w := quotedprintable.NewWriter(&b)
	_, _ = io.WriteString(w, m.Text)
	_ = w.Close() // a buffer takes everything
	return b.Bytes()
}

// run gives the message to a program: the text on standard input, the rest in the environment. No
// shell sees any of it.
func run(ctx context.Context, command []string, m Message) (string, error) {
	body, err := json.Marshal(m)
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(m.Text)
	cmd.Env = append(os.Environ(), "COLOD_SUBJECT="+m.Subject, "COLOD_JSON="+string(body))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second // a child that keeps the output open must not block colod
	out, err := cmd.CombinedOutput()
	if errors.Is(err, exec.ErrWaitDelay) { // the command has succeeded, and left a child
		err = nil
	}
	// The program's name has a space, so it is probably a whole command line. err would repeat its
	// arguments, which may be secret, and is therefore left out.
	if program, _, line := strings.Cut(command[0], " "); line && cmd.Process == nil && ctx.Err() == nil {
		return "", &refusal{error: fmt.Errorf("%s ... cannot be started: in notify.command, make the program and each argument an item of the list",
			hide(program))}
	}
	var secrets []string
	for _, arg := range command[1:] {
		// An address may also be in a script, or follow --url=.
		for _, address := range append(anyURL.FindAllString(arg, -1), arg) {
			if u, err := url.Parse(address); err == nil && u.Host != "" {
				secrets = append(secrets, urlSecrets(u)...)
			}
		}
	}
	said := redact(audit.Hide(string(out), command), secrets) // an argument may be a password
	said = hide(said[max(0, len(said)-300):])
	switch {
	case ctx.Err() != nil:
		return "", fmt.Errorf("%s did not end in time", command[0])
	case err != nil:
		return "", &refusal{error: fmt.Errorf("%s: %w; its output: %s", command[0], err, said)}
	}
	return strings.TrimSpace(command[0] + " ended without an error. " + said), nil
}
