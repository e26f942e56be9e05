package setup

import (
	"errors"
	"net"
	"path/filepath"
	"testing"

	"colod/internal/certs"
	"colod/internal/test/must"
)

func TestWitnessTakesOnlyItsHostsSuccessor(t *testing.T) {
	dir := t.TempDir()
	files := certs.Paths{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "m.pem"), Key: filepath.Join(dir, "m.key")}
	old, errOld := certs.NewAuthority(EtcdAuthority, 0)
	stranger, errStranger := certs.NewAuthority(EtcdAuthority, 0)
	must.OK(t, errors.Join(errOld, errStranger))
	next, errNext := old.NewSuccessor()
	member, errMember := old.IssueMember("m", []net.IP{net.IPv4(192, 0, 2, 1)}, 0)
	must.OK(t, errors.Join(errNext, errMember))
	must.OK(t, errors.Join(old.Save(files.CA, filepath.Join(dir, "ca.key")), member.Save(files.Cert, files.Key)))
	for _, c := range []struct {
		name                      string
		signer, authority, issuer *certs.Authority
		alone, changed            bool
	}{
		{"another client of etcd", stranger, stranger, stranger, false, false},
		{"an authority without the proof of its key", old, stranger, old, false, false},
		{"the successor", old, next, next, false, true},
		{"the same again", old, next, next, false, false},
		{"the successor alone", next, next, next, true, true},
		{"the former authority", old, old, old, true, false},
	} {
		own, err := files.ReadLeaf()
		must.OK(t, err)
		cert, err := c.issuer.Reissue(own, own.PublicKey)
		must.OK(t, err)
		signed, err := c.signer.Sign(SuccessorPurpose, Successor{Authority: c.authority.Cert.Raw, Cert: cert, Alone: c.alone})
		must.OK(t, err)
		if changed, err := installSuccessor(signed, own, files, nil); changed != c.changed {
			t.Errorf("%s: changed is %t, %v", c.name, changed, err)
		}
	}
	if own, err := files.ReadLeaf(); err != nil || !next.Signed(own) {
		t.Errorf("the witness does not show the successor's certificate: %v", err)
	}
}

// A machine that joins in the middle of a replacement must accept the hosts of both authorities.
func TestNewMachineTrustsBothAuthorities(t *testing.T) {
	dir := t.TempDir()
	old, err := MakeAuthority(dir, HostsAuthority)
	must.OK(t, err)
	next, err := old.a.NewSuccessor()
	must.OK(t, err)
	trusted := certs.Paths{CA: filepath.Join(dir, "trusted.pem")}
	must.OK(t, old.a.Save(trusted.CA, filepath.Join(dir, "unused.key")))
	_, err = trusted.Trust(next.Cert, false)
	must.OK(t, err)
	a, err := OpenTrusted(dir, trusted.CA)
	must.OK(t, err)
	id, err := a.Issue("c", nil)
	must.OK(t, err)
	files, err := next.Encode()
	if must.OK(t, err); string(id.CA) != string(old.pem)+string(files.CertPEM) {
		t.Errorf("the new machine trusts:\n%s", id.CA)
	}
}
