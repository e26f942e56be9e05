package config

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/test/stored"
)

// TestStoredMode: the mode adaptive opens as lockstep, wherever it is stored, and is offered nowhere.
func TestStoredMode(t *testing.T) {
	c, err := Parse("x.yaml", []byte(good+"    mode: Adaptive\n"))
	must.OK(t, err)
	text, err := EncodePair(&c.Pairs[0])
	must.OK(t, err)
	stored := bytes.Replace(text, []byte(`"mode":"lockstep"`), []byte(`"mode":"adaptive"`), 1)
	if bytes.Equal(stored, text) {
		t.Fatalf("the file's entry is not in lockstep: %s", text)
	}
	entry, err := CheckPair("a backup", stored)
	must.OK(t, err)
	sent, err := DecodePair("another host", stored, "br7", "colod1")
	must.OK(t, err)
	set := &Pair{Mode: "epoch"}
	must.OK(t, set.SetValue("mode", "adaptive"))
	for where, mode := range map[string]string{"an entry": entry.Mode, "another host": sent.Mode, "a setting": set.Mode, "UpdateValue": UpdateValue("mode", "adaptive")} {
		if mode != "lockstep" {
			t.Errorf("%s: the mode is %q", where, mode)
		}
	}
	if name := UpdateValue("name", "adaptive"); name != "adaptive" {
		t.Errorf("a VM's name is read as %q", name)
	}
	if err := set.SetValue("mode", "other"); err == nil || strings.Contains(err.Error()+string(Schema()), "adaptive") {
		t.Errorf("adaptive is offered: %v", err)
	}
}

// The files that the configuration names are missing, so only the stored copy can be used.
func TestStoredCertificates(t *testing.T) {
	for _, f := range []stored.File{stored.Copy(t, "a/certificates/node"), stored.Copy(t, "a/certificates/arbiter")} {
		missing := filepath.Join(f.Dir, "missing")
		kept := (&Config{StateDir: f.StateDir}).KeptCertificate(filepath.Base(f.Path))
		id, err := certs.LoadKept(missing, missing, missing, kept, "a")
		must.OK(t, err)
		if cert := id.Now().Cert; !slices.Contains(cert.Leaf.DNSNames, "a") || cert.PrivateKey == nil {
			t.Errorf("%s is for %q, or lacks its key", f.Path, cert.Leaf.DNSNames)
		}
	}
}
