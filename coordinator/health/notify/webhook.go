package notify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpguts"

	"colod/coordinator/config"
)

// This file posts one message to the address in notify.webhook.url. services.go formats the message
// for the service behind that address. That address and the headers may hold tokens, which
// secrets.go takes out of errors.

// newHTTPClient returns a client that also trusts notify.ca. It follows no redirect, because a POST
// would become a GET, and a secret would go to another address.
func newHTTPClient(ca string) (*http.Client, error) {
	t, err := newTLSConfig(ca, "")
	return &http.Client{
		Transport:     &http.Transport{TLSClientConfig: t, DisableKeepAlives: true, Proxy: http.ProxyFromEnvironment},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, err
}

// readHeaders reads notify.webhook.header_file. Its errors repeat nothing of the file.
func readHeaders(file string) (http.Header, error) {
	if file == "" {
		return nil, nil
	}
	text, err := secret("webhook.header_file", file)
	if err != nil {
		return nil, err
	}
	h := http.Header{}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, ":")
		if name = strings.TrimSpace(name); !ok || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, fmt.Errorf("notify.webhook.header_file: line %d of %s is no header: write it as Authorization: Bearer TOKEN", i+1, file)
		}
		h.Set(name, strings.TrimSpace(value))
	}
	return h, nil
}

// post sends a message to the webhook.
func post(ctx context.Context, c *config.Notify, m Message) (string, error) {
	u, err := url.Parse(c.Webhook.URL)
	if err != nil {
		return "", errUnusableURL
	}
	own, err := readHeaders(c.Webhook.HeaderFile)
	if err != nil {
		return "", err
	}
	body, header, err := encode(c.Webhook.Service, u, own, m)
	if err != nil {
		return "", err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.Webhook.URL, bytes.NewReader(body))
	if err != nil {
		return "", errUnusableURL
	}
	r.Header = header
	r.Header.Set("User-Agent", "colod")
	secrets := urlSecrets(u)
	for name, values := range own {
		r.Header[name] = values
		secrets = append(secrets, values[0], values[0][strings.LastIndexByte(values[0], ' ')+1:])
	}
	client, err := newHTTPClient(c.CA)
	if err != nil {
		return "", err
	}
	resp, err := client.Do(r)
	if err != nil {
		if wrapped := new(url.Error); errors.As(err, &wrapped) {
			err = wrapped.Err // without the address
		}
		return "", fmt.Errorf("%s: %s", u.Host, hide(explainUntrusted(err).Error(), secrets...))
	}
	defer resp.Body.Close()
	// A receiver may repeat a token in any spelling. So its words are only shown to an operator
	// who asks for a test, and never reach the log or the status.
	answer := fmt.Sprintf("%s answered %d %s", u.Host, resp.StatusCode, http.StatusText(resp.StatusCode))
	if m.isTest {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
		answer = strings.TrimSpace(answer + " " + cutBytes(hide(string(text), secrets...), 300, "..."))
	}
	if resp.StatusCode/100 == 2 {
		return answer, nil
	}
	if !m.isTest {
		answer += " (colod notify test shows more)"
	} else if resp.StatusCode == http.StatusBadRequest {
		answer += "; if this is Slack, Discord, Teams, ntfy or Gotify, check notify.webhook.service"
	}
	if resp.StatusCode/100 == 4 && resp.StatusCode != http.StatusTooManyRequests {
		return "", &refusal{error: errors.New(answer)}
	}
	return "", errors.New(answer)
}

// errUnusableURL does not repeat the address, which may hold a token.
var errUnusableURL = errors.New("notify.webhook.url cannot be used")
