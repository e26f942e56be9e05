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
	"strings"
	"sync"

	"colod/internal/util/usertext"
	"colod/internal/wiretext"
)

// This file makes and checks the tokens with which callers use the API over TLS. Each token has a
// name and a role, which says what its caller may do (identity.go).

// A token is 32 random bytes; the file of tokens holds only their hashes. No
// salt and no slow hash are needed for what cannot be guessed.

const tokenPrefix = "colod_"

// maxTokens and maxTokensSize bound the file.
const (
	maxTokens     = 1000
	maxTokensSize = 1 << 20
)

// NewToken makes a token, to be given to the caller, and the line for the file of tokens.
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
	return token, wiretext.FormatTokenLine(name, role.String()+" "+hex.EncodeToString(sum[:])), nil
}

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

type token struct {
	id   Identity
	hash [sha256.Size]byte
}

// parseTokens reads a file of tokens: one a line, "NAME ROLE HASH"; empty
// lines and those that begin with # are passed over, except for wiretext.MetricsMark.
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
		case len(f) == 4 && f[0] == wiretext.MetricsMark && f[2] == metricsOnly.String():
			f = f[1:]
		case len(f) == 0 || f[0][0] == '#':
			continue
		case len(f) != 3:
			return nil, fmt.Errorf("%s:%d: %d words, want NAME ROLE HASH as colod access create --print-only prints them", path, n, len(f))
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

// lookup finds the identity of a token's hash; a token that was taken out of the file has none.
func (t *Tokens) lookup(hash [sha256.Size]byte) (Identity, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var id Identity
	for _, f := range []*tokenFile{&t.site, &t.own} {
		f.refresh()
		for i := range f.all {
			if subtle.ConstantTimeCompare(f.all[i].hash[:], hash[:]) == 1 {
				id = f.all[i].id
			}
		}
	}
	return id, id.Role != NoRole
}

// Err returns why the tokens of a file are not accepted at present; nil if both files are good.
func (t *Tokens) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.own.refresh()
	t.site.refresh()
	return errors.Join(t.own.err, t.site.err)
}
