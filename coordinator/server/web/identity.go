// Package web controls access to colod's API, on the local socket and over TLS. It also holds the
// web page that shows a host in a browser.
//
// The local socket is guarded by its file mode. Over TLS, a caller shows a
// client certificate or a token, and each of them has a role.
package web

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
)

// Role is what a caller may do.
type Role uint8

// The roles; each includes those before it.
const (
	NoRole  Role = iota
	Read         // look at everything but what a VM has sent or shown
	Operate      // see the VMs' data, and change things: end VMs, fail over, stop colod
)

// metricsOnly may fetch metricsPath, and nothing else. It stands outside the order of the other
// roles.
const metricsOnly = Operate + 1

const metricsPath = "/metrics"

var roleNames = [...]string{"none", "read", "operate", "metrics"}

func (r Role) String() string {
	if int(r) < len(roleNames) {
		return roleNames[r]
	}
	return fmt.Sprintf("Role(%d)", uint8(r))
}

// ParseRole reads "metrics", "read" or "operate".
func ParseRole(s string) (Role, error) {
	for r := Read; r <= metricsOnly; r++ {
		if s == r.String() {
			return r, nil
		}
	}
	return NoRole, fmt.Errorf("role %q is not known; there are metrics, read and operate", s)
}

// upgrades reports whether a request wants its connection to carry another protocol: a VM's console
// or screen, on which the caller may type.
func upgrades(r *http.Request) bool { return r.Header.Get("Upgrade") != "" }

// Identity is a caller.
type Identity struct {
	Name string // of the token or certificate; "local" on the unix socket
	Role Role
	// refusal says why a token or certificate that this host knows gives no role.
	refusal string
}

type identityKey struct{}

// Caller is who makes a request that came through this package's guards.
func Caller(ctx context.Context) Identity {
	id, _ := ctx.Value(identityKey{}).(Identity)
	return id
}

func withCaller(r *http.Request, id Identity) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), identityKey{}, id))
}

// RoleURI is the name in a client certificate that gives its holder a role.
func RoleURI(r Role) *url.URL { return &url.URL{Scheme: "colod", Opaque: r.String()} }

// certificateIdentity returns the name and the role in a verified client certificate. A host's
// certificate has no role.
func certificateIdentity(c *x509.Certificate) Identity {
	id := Identity{Name: c.Subject.CommonName}
	for _, u := range c.URIs {
		if u.Scheme != "colod" {
			continue
		}
		if r, err := ParseRole(u.Opaque); err == nil && id.Role != Operate && (r != metricsOnly || id.Role == NoRole) {
			id.Role = r // of several roles, the one that allows most counts
		}
	}
	return id
}
