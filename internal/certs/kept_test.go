package certs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestInterruptedRenewal: a program that starts between the copies of a new certificate and its key
// uses the last ones that fitted, and the new ones as soon as they fit.
func TestInterruptedRenewal(t *testing.T) {
	dir := t.TempDir()
	a := files(t, dir, "a", "b")
	in := func(name string) string { return filepath.Join(dir, name) }
	kept := in("state/certificates/node")
	open := func(host string) (*Identity, error) {
		return LoadKept(in("ca.pem"), in("a.pem"), in("a.key"), kept, host)
	}
	first, err := open("a")
	must.OK(t, err)
	if st, err := os.Stat(kept); err != nil || st.Mode().Perm() != 0o600 {
		t.Fatalf("the kept certificate: %v, %v", st, err)
	}
	next, err := a.Issue("a", time.Hour/2)
	must.OK(t, err)
	must.OK(t, os.WriteFile(in("a.pem"), next.CertPEM, 0o644))
	id, err := open("a")
	if err != nil {
		t.Fatalf("with half a renewal: %v", err)
	}
	if !id.Expires().Equal(first.Expires()) {
		t.Error("another certificate is used than the last good one")
	}
	if cerr, serr := meet(t, id.Client("a"), id.Server([]string{"a"})); cerr != nil || serr != nil {
		t.Errorf("the last good one does not work: %v, %v", cerr, serr)
	}
	if _, err := id.Reload(); err == nil || !strings.Contains(err.Error(), "a.pem") {
		t.Errorf("what is wrong with the files: %v", err)
	}
	if _, err := open("b"); err == nil {
		t.Error("another node started with the kept certificate of a")
	}
	must.OK(t, os.WriteFile(in("a.key"), next.KeyPEM, 0o600))
	if changed, err := id.Reload(); !changed || err != nil || !id.Expires().Before(first.Expires()) {
		t.Errorf("the whole renewal: changed %v, %v, until %s", changed, err, id.Expires())
	}
	must.OK(t, os.Remove(in("a.key")))
	if again, err := open("a"); err != nil || !again.Expires().Equal(id.Expires()) {
		t.Errorf("without a key: %v", err)
	}
	must.OK(t, os.WriteFile(kept, []byte("{"), 0o600))
	if _, err := open("a"); err == nil || !strings.Contains(err.Error(), "read key") {
		t.Errorf("without a key, and with a torn copy: %v", err)
	}
	if f := Await(in("ca.pem"), in("a.pem"), in("a.key"), kept); f.Now().Cert.Leaf != nil {
		t.Error("a certificate from nowhere")
	} else if err := os.WriteFile(in("a.key"), next.KeyPEM, 0o600); err != nil {
		t.Fatal(err)
	} else if changed, err := f.Reload(); !changed || err != nil || f.Now().Cert.Leaf == nil {
		t.Errorf("files that came later: %v, %v", changed, err)
	}
}
