package doctor

import (
	"fmt"

	"colod/cmd/internal/admin/renewal"
	"colod/coordinator/config"
	"colod/internal/certs"
)

// This file has the doctor's checks of the certificate authorities.

// Authority reports that the API refuses client certificates because their authority is also
// etcd's, and how to fix that. Both results are "" otherwise. etcd takes every certificate of its
// authority, so a certificate with the role read could decide which host is the primary.
func Authority(c *config.Config) (what, cure string) {
	e := c.Arbiter.Etcd
	if e == nil || c.API.Listen == "" || !certs.Shared(c.API.ClientCA, e.CA) {
		return "", ""
	}
	return fmt.Sprintf("the API takes only tokens, because its clients' authority (%s) is also etcd's: whoever has a certificate of it can write to etcd, "+
			"and so decide which host is the primary", e.CA),
		"if you have handed such certificates out, or want to use them, give etcd an authority of its own (colod cert ca --dir etcd-ca)"
}

// sharedAuthorities notes a site that depends on one host for new hosts and new certificates.
func sharedAuthorities(add adder, c *config.Config) {
	if what, fix := renewal.CheckSharing(c); what != "" {
		add("authorities", Note, fix, "%s", what)
	}
}
