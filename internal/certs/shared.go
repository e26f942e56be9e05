package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"path/filepath"
	"slices"
)

// Shared reports whether two files hold the certificate of one authority. Files that cannot be read
// are the same if their paths are.
func Shared(a, b string) bool {
	if filepath.Clean(a) == filepath.Clean(b) {
		return true
	}
	keys := map[string]bool{}
	for _, c := range authorities(a) {
		keys[string(c.RawSubjectPublicKeyInfo)] = true
	}
	return slices.ContainsFunc(authorities(b), func(c *x509.Certificate) bool { return keys[string(c.RawSubjectPublicKeyInfo)] })
}

func authorities(path string) []*x509.Certificate {
	text, err := readPEM(path)
	if err != nil {
		return nil
	}
	var all []*x509.Certificate
	for {
		var b *pem.Block
		if b, text = pem.Decode(text); b == nil {
			return all
		}
		if c, err := x509.ParseCertificate(b.Bytes); err == nil {
			all = append(all, c)
		}
	}
}

// Trusts reports whether the file at path holds the authority whose certificate is in text.
func Trusts(path string, text []byte) bool {
	block, _ := pem.Decode(text)
	return block != nil && slices.ContainsFunc(authorities(path), func(c *x509.Certificate) bool { return bytes.Equal(c.Raw, block.Bytes) })
}
