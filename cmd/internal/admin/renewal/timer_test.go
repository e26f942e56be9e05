package renewal

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/config"
	lab "colod/deploy/lab/etcd"
	"colod/internal/certs"
	"colod/internal/test/must"
)

// setEnd signs the certificate in a file again, with another end.
func setEnd(t *testing.T, a *certs.Authority, files certs.Paths, end time.Time) {
	t.Helper()
	c, err := files.ReadLeaf()
	must.OK(t, err)
	c.NotAfter = end
	der, err := x509.CreateCertificate(rand.Reader, c, a.Cert, c.PublicKey, a.Key)
	must.OK(t, err)
	must.OK(t, os.WriteFile(files.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
}

// The timer follows another host's request, and renews the witness when that is due and not
// expired.
func TestTimerWithWitness(t *testing.T) {
	if !runsInNamespace(t) {
		return
	}
	h, dir := newHost(t, 0, 400*day), filepath.Join(t.TempDir(), "etcd")
	own := h.listOwn()[0].Paths
	a, err := h.findAuthority(own)
	must.OK(t, err)
	members := lab.Local("", 1)
	cluster, err := lab.Start(t.Context(), lab.Config{Dir: dir, Members: members, Authority: a})
	must.OK(t, err)
	defer cluster.Close()
	h.Wait, h.Config.Arbiter.Etcd = time.Minute, &config.EtcdArbiter{Endpoints: cluster.Endpoints(), CA: own.CA, Cert: own.Cert, Key: own.Key}
	inside, err := h.connect(t.Context())
	must.OK(t, err)
	defer inside.Close()
	must.OK(t, inside.put(t.Context(), certs.RenewalKey(inside.prefix, "a"), certs.RenewalAsked))
	member := certs.Paths{CA: own.CA, Cert: filepath.Join(dir, members[0].Name, "cert.pem"), Key: filepath.Join(dir, members[0].Name, "key.pem")}
	setEnd(t, a, member, time.Now().Add(10*day))

	ctx, stop := context.WithCancel(t.Context())
	var follower sync.WaitGroup
	defer follower.Wait()
	defer stop()
	follower.Go(func() { setup.FollowOffers(ctx, inside, member, nil, t.Logf) })
	results := h.RenewDue(t.Context())
	now, err := member.ReadLeaf()
	if must.OK(t, err); !Complete(results) || time.Until(now.NotAfter) < Margin || daysLeft(t, h) != 730 {
		t.Errorf("%+v; the witness's certificate ends at %v, and the host's in %d days", results, now.NotAfter, daysLeft(t, h))
	}
	stop()
	follower.Wait()

	// The key of an expired certificate may be on a machine that was thrown away.
	setEnd(t, a, member, time.Now().Add(-time.Second))
	if s, err := h.connect(t.Context()); err == nil {
		s.Close()
		t.Error("a witness with an expired certificate is accepted")
	}
}
