package renewal

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/certs"
	"colod/internal/test/must"
)

// issueAhead signs the certificate in a file again, as a clock that is fast by ahead would have.
func issueAhead(t *testing.T, a *certs.Authority, path string, ahead time.Duration) {
	t.Helper()
	text, err := os.ReadFile(path)
	must.OK(t, err)
	block, _ := pem.Decode(text)
	c, err := x509.ParseCertificate(block.Bytes)
	must.OK(t, err)
	c.NotBefore, c.NotAfter = c.NotBefore.Add(ahead), c.NotAfter.Add(ahead)
	block.Bytes, err = x509.CreateCertificate(rand.Reader, c, a.Cert, c.PublicKey, a.Key)
	must.OK(t, err)
	must.OK(t, os.WriteFile(path, pem.EncodeToMemory(block), 0o600))
}

func TestRenewNotYetValid(t *testing.T) {
	for name, c := range map[string]struct{ authority, certificate, life time.Duration }{
		"nine hours":               {0, 9 * time.Hour, 0},
		"three years":              {0, 1100 * day, 0},
		"with its authority":       {9 * time.Hour, 9 * time.Hour, 0},
		"both end at the same day": {9 * time.Hour, 9 * time.Hour, 400 * day},
	} {
		h := newHost(t, c.life, 0)
		a, err := h.findAuthority(h.listOwn()[0].Paths)
		must.OK(t, err)
		held := h.Config.TLS.CA
		issueAhead(t, a, held, c.authority)
		issueAhead(t, a, h.Config.TLS.Cert, c.certificate)
		text, err := os.ReadFile(held)
		must.OK(t, err)
		h.Config.TLS.CA = filepath.Join(t.TempDir(), "ca.pem")
		must.OK(t, os.WriteFile(h.Config.TLS.CA, text, 0o600))

		results, err := h.RenewAll(t.Context())
		must.OK(t, err)
		files, err := certs.Open(h.Config.TLS.CA, h.Config.TLS.Cert, h.Config.TLS.Key)
		must.OK(t, err)
		if _, err := files.Now().Cert.Leaf.Verify(x509.VerifyOptions{Roots: files.Now().Pool}); err != nil {
			t.Errorf("%s: %v, after %+v", name, err, results)
		}
		one, _ := os.ReadFile(held)
		if other, _ := os.ReadFile(h.Config.TLS.CA); !bytes.Equal(one, other) {
			t.Errorf("%s: two copies of the authority differ", name)
		}
	}
}
