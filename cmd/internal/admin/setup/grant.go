package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"colod/internal/certs"
)

// This file has the two messages by which a machine joins the site, and the authority that signs
// its certificates. The first host is the one on which colod setup waits for the other machines.

// Request is what a host that joins says of itself.
type Request struct {
	Name    string `json:"name"`
	Address string `json:"address"` // by which the others reach it
	// Keeps is set by every host. A first host with colod of commit e72ed8ef sends the authorities
	// only then.
	Keeps bool `json:"keeps,omitempty"`
	// Port is where etcd answers on a witness, after it has carried out its grant; 0 is etcd's own.
	Port int `json:"-"`
}

// Grant is what the first host gives a machine that joins: certificates and the settings that all
// have in common.
type Grant struct {
	First     string   `json:"first"`               // name of the first host
	Endpoints []string `json:"endpoints,omitempty"` // of etcd
	Host      Identity `json:"node"`                // the identity towards other hosts; a witness has none
	Etcd      Identity `json:"etcd"`                // towards etcd, or that of its member
	// Port is where a witness runs etcd. It may choose another one, and the first host learns that.
	Port int `json:"port,omitempty"`
	// Timeout is the first host's heartbeat.timeout, if it was chosen for a bond.
	Timeout time.Duration `json:"heartbeat_timeout,omitempty"`
	// Keys are the authorities. A witness never gets them.
	Keys *Keys `json:"keys,omitempty"`
}

// Identity is a certificate with its key and authority, in PEM form.
type Identity struct {
	CA   []byte `json:"ca,omitempty"`
	Cert []byte `json:"cert,omitempty"`
	Key  []byte `json:"key,omitempty"`
}

// ReadIdentity reads an identity from files.
func ReadIdentity(ca, cert, key string) (id Identity, err error) {
	for _, f := range []struct {
		path string
		to   *[]byte
	}{{ca, &id.CA}, {cert, &id.Cert}, {key, &id.Key}} {
		if *f.to, err = os.ReadFile(f.path); err != nil {
			return Identity{}, err
		}
	}
	return id, nil
}

// Authority signs certificates.
type Authority struct {
	pem, key []byte
	a        *certs.Authority
	// trusted is what a new machine is to trust. It is more than pem while the authority is being
	// replaced.
	trusted []byte
}

// OpenAuthority reads the authority in dir.
func OpenAuthority(dir string) (*Authority, error) {
	cert, key := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key")
	a, err := certs.LoadAuthority(cert, key)
	if err != nil {
		return nil, err
	}
	pem, err := os.ReadFile(cert)
	if err != nil {
		return nil, err
	}
	keyPEM, err := os.ReadFile(key)
	return &Authority{pem, keyPEM, a, pem}, err
}

// MakeAuthority is OpenAuthority, and makes the authority if there is none.
func MakeAuthority(dir, name string) (*Authority, error) {
	a, err := OpenAuthority(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return a, err
	}
	made, err := certs.NewAuthority(name, 0)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	// The certificate is written last: without it the key is a remainder of an interrupted run.
	cert, key := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key")
	if _, err := os.Stat(cert); errors.Is(err, fs.ErrNotExist) {
		if err := os.Remove(key); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	if err := made.Save(cert, key); err != nil {
		return nil, err
	}
	return OpenAuthority(dir)
}

// Issue makes the identity of a host or, with an address, of a member of etcd.
func (a *Authority) Issue(name string, address net.IP) (Identity, error) {
	var n *certs.Host
	var err error
	if address != nil {
		n, err = a.a.IssueMember(name, []net.IP{address}, 0)
	} else {
		n, err = a.a.Issue(name, 0)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("certificate of %s: %w", name, err)
	}
	return Identity{a.trusted, n.CertPEM, n.KeyPEM}, nil
}
