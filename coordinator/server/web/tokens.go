package web

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"colod/coordinator/site"
	"colod/internal/util/usertext"
)

// This file makes and checks the tokens with which callers use the API over TLS. Each token has a
// name and a role, which says what its caller may do (identity.go), and may have an end. The files
// of tokens also name the clients whose certificates are revoked.

// A token is 32 random bytes; the file of tokens holds only their hashes. No
// salt and no slow hash are needed for what cannot be guessed.

const tokenPrefix = "colod_"

// maxTokens and maxTokensSize bound the file.
const (
	maxTokens     = 1000
	maxTokensSize = 1 << 20
)

// NewToken makes a token, to be given to the caller, and the line for the file of tokens. [AddEnd]
// makes the token expire.
func NewToken(name string, role Role) (token, line string, err error) {
	if err := checkTokenName(name); err != nil {
		return "", "", err
	}
	if role == NoRole || role > metricsOnly {
		return "", "", fmt.Errorf("make token: role %s is not one of metrics, read and operate", role)
	}
	var b [32]byte
	if _, err := rand.Read(b[:]); err != nil {
		return "", "", fmt.Errorf("make token: %w", err)
	}
	token = tokenPrefix + base64.RawURLEncoding.EncodeToString(b[:])
	sum := sha256.Sum256([]byte(token))
	return token, site.FormatTokenLine(name, role.String()+" "+hex.EncodeToString(sum[:])), nil
}

// AddEnd returns the line of a token that expires at end.
func AddEnd(line string, end time.Time) string { return line + " " + end.UTC().Format(time.RFC3339) }

func checkTokenName(name string) error {
	ok := name != "" && len(name) <= 64
	for _, c := range name {
		ok = ok && (c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.ContainsRune(".-_@", c))
	}
	if !ok {
		return fmt.Errorf("%q cannot be a token's name: use letters, digits and . - _ @, at most 64", name)
	}
	return nil
}

// token is one line of a file of tokens. A revocation has only its name, and no role.
type token struct {
	id   Identity
	hash [sha256.Size]byte
	end  time.Time // zero if the token does not expire
}

// parseTokens reads a file of tokens: one a line, "NAME ROLE HASH [END]", or a revocation; empty
// lines and those that begin with # are passed over, except for site.MetricsMark.
func parseTokens(path string, data []byte) ([]token, error) {
	data, err := usertext.Decode(data)
	if data == nil && err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	var all []token
	n := 0
	for line := range strings.Lines(string(data)) {
		n++
		f := strings.Fields(line)
		switch {
		case (len(f) == 4 || len(f) == 5) && f[0] == site.MetricsMark && f[2] == metricsOnly.String():
			f = f[1:]
		case len(f) == 0 || f[0][0] == '#':
			continue
		case len(f) == 2 && strings.HasPrefix(f[0], site.CertificateMark) && f[1] == site.Revoked:
			all = append(all, token{id: Identity{Name: f[0]}})
			continue
		case len(f) != 3 && len(f) != 4:
			return nil, fmt.Errorf("%s:%d: %d words, want NAME ROLE HASH END as colod access create --print-only prints them", path, n, len(f))
		}
		role, err := ParseRole(f[1])
		if err == nil {
			err = checkTokenName(f[0])
		}
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, n, err)
		}
		t := token{id: Identity{Name: f[0], Role: role}}
		if b, err := hex.DecodeString(f[2]); err != nil || len(b) != len(t.hash) {
			return nil, fmt.Errorf("%s:%d: the hash is not %d hexadecimal digits; colod access create --print-only prints the whole line", path, n, 2*len(t.hash))
		} else {
			copy(t.hash[:], b)
		}
		if len(f) == 4 {
			if t.end, err = time.Parse(time.RFC3339, f[3]); err != nil {
				return nil, fmt.Errorf("%s:%d: the token's end is not a time such as 2030-01-31T12:00:00Z", path, n)
			}
		}
		if all = append(all, t); len(all) > maxTokens {
			return nil, fmt.Errorf("%s: more than %d tokens", path, maxTokens)
		}
	}
	return all, nil
}

// Tokens are the tokens in this host's file and in the site's file. A file is read again when it
// changes. Safe for use by many goroutines.
type Tokens struct {
	mu        sync.Mutex
	own, site tokenFile
}

type tokenFile struct {
	path     string
	optional bool // it may be missing

	// the version of the file from which all and err come; nil if there was no file
	read os.FileInfo
	all  []token
	err  error
}

// OpenTokens reads the file once, so that its mistakes are reported early. Without a path there are
// no tokens.
func OpenTokens(path string) (*Tokens, error) {
	t := &Tokens{own: tokenFile{path: path}}
	return t, t.Err()
}

// NewTokens returns the tokens of this host's file, whose path may be empty, and of the site's
// file, which may be missing. It reads neither file yet.
func NewTokens(own, siteID string) *Tokens {
	return &Tokens{own: tokenFile{path: own}, site: tokenFile{path: siteID, optional: true}}
}

// refresh reads the file if it has changed. A file with a mistake has no tokens.
func (t *tokenFile) refresh() {
	if t.path == "" {
		return
	}
	st, err := os.Stat(t.path)
	if err != nil {
		t.read, t.all, t.err = nil, nil, nil
		if !t.optional || !errors.Is(err, fs.ErrNotExist) {
			t.err = fmt.Errorf("read tokens: %w", err)
		}
		return
	}
	was := t.read
	unchanged := was != nil && os.SameFile(st, was) && st.ModTime().Equal(was.ModTime()) &&
		st.Size() == was.Size() && st.Mode() == was.Mode()
	if unchanged {
		return
	}
	t.read, t.all, t.err = st, nil, nil
	if !st.Mode().IsRegular() || st.Size() > maxTokensSize {
		t.err = fmt.Errorf("read tokens: %s is no file of at most %d bytes", t.path, maxTokensSize)
		return
	}
	if st.Mode().Perm()&0o022 != 0 {
		t.err = fmt.Errorf("read tokens: %s can be written by others than its owner (mode %o); chmod 640 it", t.path, st.Mode().Perm())
		return
	}
	data, err := os.ReadFile(t.path)
	if err != nil {
		t.err = fmt.Errorf("read tokens: %w", err)
		return
	}
	t.all, t.err = parseTokens(t.path, data)
}

// check finds the identity of a token.
func (t *Tokens) check(text string) (hash [sha256.Size]byte, id Identity, ok bool) {
	hash = sha256.Sum256([]byte(text))
	id, ok = t.lookup(hash)
	return hash, id, ok
}

// lookup finds the identity of a token's hash; a token that has expired, or was taken out of the
// file, has none.
func (t *Tokens) lookup(hash [sha256.Size]byte) (Identity, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var found token
	for _, k := range t.readAll() {
		if subtle.ConstantTimeCompare(k.hash[:], hash[:]) == 1 {
			found = k
		}
	}
	if !found.end.IsZero() && !time.Now().Before(found.end) {
		return Identity{refusal: fmt.Sprintf("the token %s expired on %s: colod access create makes a new one", found.id.Name, found.end.Format(time.DateOnly))}, false
	}
	return found.id, found.id.Role != NoRole
}

// readAll returns the lines of both files. The caller holds the lock.
func (t *Tokens) readAll() []token {
	t.site.refresh()
	t.own.refresh()
	return slices.Concat(t.site.all, t.own.all)
}

// ListEnds returns when each token that has an end expires, by name. Of several tokens with one
// name, the first to expire counts.
func (t *Tokens) ListEnds() map[string]time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	ends := map[string]time.Time{}
	for _, k := range t.readAll() {
		if first, has := ends[k.id.Name]; !k.end.IsZero() && (!has || k.end.Before(first)) {
			ends[k.id.Name] = k.end
		}
	}
	return ends
}

// explainRevoked returns why the certificates of a client are refused, or "".
func (t *Tokens) explainRevoked(client string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	name := site.NameRevocation(client)
	switch {
	case slices.ContainsFunc(t.readAll(), func(k token) bool { return k.id.Name == name }):
		return fmt.Sprintf("all certificates with the name %q are revoked: use a token, or a certificate with another name", client)
	case t.site.err != nil:
		return "certificates are refused: colod cannot read which of them are revoked; the log has the cause"
	}
	return ""
}

// Err returns why the tokens of a file are not accepted at present; nil if both files are good.
func (t *Tokens) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.own.refresh()
	t.site.refresh()
	return errors.Join(t.own.err, t.site.err)
}
