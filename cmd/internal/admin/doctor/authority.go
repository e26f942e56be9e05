package doctor

import (
	"fmt"

	"colod/cmd/internal/admin/renewal"
	"colod/coordinator/config"
	"colod/internal/certs"
)

// Authority says that clients of the API could write to etcd, and the cure; both are "" if they
// cannot. etcd takes every certificate of its authority, so one with the role read could decide
// which node is the primary.
func Authority(c *config.Config) (what, cure string) {
	e := c.Arbiter.Etcd
	if e == nil || c.API.Listen == "" || !certs.Shared(c.API.ClientCA, e.CA) {
		return "", ""
	}
	return fmt.Sprintf("one authority (%s) signs the certificates of the API's clients and those of etcd: every client, even with the role read, can write to etcd "+
			"and so decide which host is the primary", e.CA),
		"make an authority of its own for etcd (colod cert ca --dir etcd-ca), or one for the clients (api.client_ca)"
}

// sharedAuthorities notes a site that depends on one host for new hosts and new certificates.
func sharedAuthorities(add adder, c *config.Config) {
	if what, fix := renewal.CheckSharing(c); what != "" {
		add("authorities", Note, fix, "%s", what)
	}
}
