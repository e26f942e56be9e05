package cloudinit

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"colod/internal/util/usertext"
)

// This file reads the public keys of --ssh-key, and refuses private or damaged keys.

// keyFields is how many fields the data of a key have, with the type as the first (RFC 4253, 6.6;
// RFC 5656, 3.1; RFC 8709, 4; PROTOCOL.u2f of OpenSSH).
var keyFields = map[string]int{
	"ssh-ed25519": 2, "ssh-rsa": 3, "ssh-dss": 5,
	"ecdsa-sha2-nistp256": 3, "ecdsa-sha2-nistp384": 3, "ecdsa-sha2-nistp521": 3,
	"sk-ssh-ed25519@openssh.com": 3, "sk-ecdsa-sha2-nistp256@openssh.com": 4,
}

// publicKey is a line as in authorized_keys.
type publicKey struct {
	line string
	data string // its word in base64
}

func parseKeys(data []byte) (keys []publicKey, err error) {
	if data, err = usertext.Decode(data); err != nil {
		return nil, err
	}
	if bytes.Contains(data, []byte("PRIVATE KEY")) || bytes.HasPrefix(data, []byte("PuTTY-User-Key")) {
		return nil, errors.New("this is a private key: name the public one, whose file ends in .pub")
	}
	for n, line := range strings.Split(string(data), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		key, err := parseKey(line)
		if err != nil {
			return nil, fmt.Errorf("line %d %w", n+1, err)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, errors.New("it has no key")
	}
	return keys, nil
}

// parseKey returns an error that continues the words "line 1".
func parseKey(line string) (publicKey, error) {
	for _, r := range line {
		// With the first kind, cloud-init drops all meta-data. At the others, Python ends a line.
		if isForbiddenInYAML(r) || strings.ContainsRune("\u0085\u2028\u2029", r) {
			return publicKey{}, fmt.Errorf("has the control character %U: delete it", r)
		}
	}
	words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' })
	at := slices.IndexFunc(words, func(word string) bool { return keyFields[word] > 0 })
	switch {
	case at < 0 && strings.Contains(line, "-cert-v01@openssh.com "):
		return publicKey{}, errors.New("is a certificate: name the key's own file, without -cert")
	case at < 0:
		return publicKey{}, errors.New("is no public key as OpenSSH writes it: ssh-keygen -i converts other forms")
	case at+1 == len(words) || !isWholeKey(words[at], words[at+1]):
		return publicKey{}, errors.New("has only a part of a key, or a damaged one: copy the whole key again, as one line")
	}
	for _, word := range words[at+2:] {
		for kind := range keyFields {
			if isWholeKey(kind, word) {
				return publicKey{}, errors.New("has two keys, and the second would be a comment: begin a new line for it")
			}
		}
	}
	return publicKey{line: line, data: words[at+1]}, nil
}

// isWholeKey reports whether a word holds exactly the fields of a key of this type.
func isWholeKey(kind, word string) bool {
	data, err := base64.StdEncoding.DecodeString(word)
	if err != nil {
		return false
	}
	for n := range keyFields[kind] {
		if len(data) < 4 || uint64(binary.BigEndian.Uint32(data)) > uint64(len(data)-4) {
			return false
		}
		end := 4 + binary.BigEndian.Uint32(data)
		if n == 0 && string(data[4:end]) != kind {
			return false
		}
		data = data[end:]
	}
	return len(data) == 0
}
