package renewal

import (
	"bytes"
	"crypto/x509"
	"os"
	"path/filepath"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/config"
)

// This file finds out where a host's certificates come from, and whether a second host holds the
// keys of their authorities. colod setup --share copies these keys to another host.

// isManaged reports whether the Ansible role has written the configuration. Its first line says so.
func isManaged(cfg *config.Config) bool {
	text, _ := os.ReadFile(cfg.File)
	first, _, _ := bytes.Cut(text, []byte("\n"))
	return bytes.HasPrefix(first, []byte("#")) && bytes.Contains(bytes.ToLower(first), []byte("ansible"))
}

// isOfSetup reports whether c is of an authority with the name that colod setup gives it.
func isOfSetup(c *x509.Certificate) bool {
	return c.Issuer.CommonName == setup.HostsAuthority || c.Issuer.CommonName == setup.EtcdAuthority
}

// CheckSharing says that the authorities of colod setup may be on one host only, and how to fix
// that. Both are "" if all is well, if the certificates come from elsewhere, or if this is not
// root.
func CheckSharing(cfg *config.Config) (what, fix string) {
	dir, err := setup.FindCADir()
	if err != nil || os.Geteuid() != 0 || cfg.Arbiter.Etcd == nil || isManaged(cfg) {
		return "", ""
	}
	h := Host{Config: cfg, CADir: dir}
	leaf, err := h.listOwn()[0].ReadLeaf()
	if err != nil || !isOfSetup(leaf) {
		return "", ""
	}
	if _, err := h.findSigner(leaf); err != nil {
		return "this host does not hold the authorities, so it can neither renew its certificates nor replace a lost host",
			"run on the host that has " + dir + ": colod setup --share --ssh " + cfg.Node
	}
	if _, err := setup.OpenTrusted(filepath.Join(dir, "nodes"), cfg.TLS.CA); err == nil && !setup.IsShared(dir) {
		return "only this host holds the authorities, so the other one can neither renew its certificates nor replace this one",
			"run here: colod setup --share --ssh HOST"
	}
	return "", ""
}
