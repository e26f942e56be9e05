package notify

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"colod/internal/util/termsafe"
)

// This file reads the passwords and tokens with which messages are sent. It also removes them from
// errors and from a receiver's answers, because those reach the log and the status.

// secret reads a file with a password or headers, without a byte order mark and the last line end.
func secret(key, path string) (string, error) {
	b, err := os.ReadFile(path)
	if failed := new(fs.PathError); errors.As(err, &failed) && !errors.Is(err, fs.ErrPermission) {
		// The path is left out: somebody may have written the secret in its place.
		return "", fmt.Errorf("read notify.%s: %w; write the path of a file there", key, failed.Err)
	} else if err != nil {
		return "", fmt.Errorf("read notify.%s: %w", key, err)
	}
	return strings.TrimRight(strings.TrimPrefix(string(b), "\ufeff"), "\r\n"), nil
}

// urlSecrets are the parts of an address that may be a token: all but scheme and host.
func urlSecrets(u *url.URL) []string {
	all := []string{u.RequestURI(), u.Path}
	parts := slices.Concat(strings.Split(u.Path, "/"), strings.Split(u.EscapedPath(), "/"))
	for _, values := range u.Query() {
		parts = append(parts, values...)
	}
	for _, part := range parts {
		if len(part) >= 6 { // shorter parts, such as api and true, also occur in ordinary answers
			all = append(all, part)
		}
	}
	if u.User != nil {
		password, _ := u.User.Password()
		all = append(all, u.User.Username(), password, encoded(u.User.Username()+":"+password))
	}
	return all
}

// anyURL finds addresses whose tokens colod does not know, as in a file that a command reads.
var anyURL = regexp.MustCompile(`(https?://)(?:[^/\s@]*@)?([^/\s?"']+)(?:[/?][^\s"']*)?`)

// hide removes secrets from a receiver's answer, and makes it one short line that is safe to show.
func hide(text string, secrets ...string) string {
	return termsafe.Foreign(strings.TrimSpace(redact(text, secrets)))
}

// redact takes secrets out of a text, in their usual spellings, and leaves only the host of every
// address.
func redact(text string, secrets []string) string {
	var spellings []string
	for _, s := range secrets {
		if len(s) > 3 {
			spellings = append(spellings, s, url.QueryEscape(s), url.PathEscape(s), strings.ReplaceAll(s, "/", `\/`))
		}
	}
	// The longest comes first, because one secret may be a part of another.
	slices.SortFunc(spellings, func(a, b string) int { return len(b) - len(a) })
	text = anyURL.ReplaceAllString(text, "$1$2")
	for _, s := range spellings {
		text = strings.ReplaceAll(text, s, "***")
	}
	return text
}
