package renewal

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/config"
	"colod/internal/certs"
	"colod/internal/test/must"
)

const day = 24 * time.Hour

// newHost returns a host without etcd, whose authority and certificate are valid for so long.
func newHost(t *testing.T, authority, certificate time.Duration) *Host {
	t.Helper()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	a, err := certs.NewAuthority(setup.HostsAuthority, authority)
	must.OK(t, err)
	n, err := a.Issue("a", certificate)
	must.OK(t, err)
	must.OK(t, errors.Join(a.Save(at("ca/nodes/ca.pem"), at("ca/nodes/ca.key")), n.Save(at("node.pem"), at("node.key"))))
	return &Host{CADir: at("ca"), Config: &config.Config{
		Node: "a", File: at("colod.yaml"), TLS: config.TLS{CA: at("ca/nodes/ca.pem"), Cert: at("node.pem"), Key: at("node.key")},
	}}
}

func daysLeft(t *testing.T, h *Host) int {
	t.Helper()
	leaf, err := h.listOwn()[0].ReadLeaf()
	must.OK(t, err)
	return int(time.Until(leaf.NotAfter).Round(day) / day)
}

func TestRenewDue(t *testing.T) {
	for name, c := range map[string]struct {
		authority, certificate time.Duration
		state                  State // "" if the timer is quiet
		days                   int
	}{
		"not due":                   {0, 181 * day, "", 181},
		"due":                       {0, 179 * day, Renewed, 730},
		"expired":                   {0, time.Nanosecond, Renewed, 730},
		"the authority ends first":  {400 * day, 10 * day, Renewed, 400},
		"the authority ends soon":   {100 * day, 10 * day, Failed, 100},
		"the authority has expired": {time.Nanosecond, 0, Failed, 0},
	} {
		h := newHost(t, c.authority, c.certificate)
		results := h.RenewDue(t.Context())
		if c.state == "" && len(results) > 0 || c.state != "" && (len(results) != 1 || results[0].State != c.state) {
			t.Errorf("%s: %+v; want %q", name, results, c.state)
		}
		if days := daysLeft(t, h); days != c.days {
			t.Errorf("%s: valid for %d days; want %d", name, days, c.days)
		}
	}
}

// TestLeftAlone: the timer is quiet about certificates that are not its own, and the command says
// why.
func TestLeftAlone(t *testing.T) {
	for want, change := range map[string]func(*Host){
		"rotate-certificates.yml": func(h *Host) { must.OK(t, os.WriteFile(h.Config.File, []byte("# Ansible managed\nnode: a\n"), 0o600)) },
		"colod setup --share":     func(h *Host) { h.CADir = t.TempDir() },
		"no usable key":           func(h *Host) { h.CADir = newHost(t, 0, 0).CADir },
	} {
		h := newHost(t, 0, 10*day)
		change(h)
		if results := h.RenewDue(t.Context()); len(results) > 0 {
			t.Errorf("%s: the timer reports %+v", want, results)
		}
		if _, err := h.RenewAll(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want %q", err, want)
		}
		if days := daysLeft(t, h); days != 10 {
			t.Errorf("%s: the certificate is valid for %d days", want, days)
		}
	}
}
