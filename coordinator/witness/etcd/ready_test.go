package etcd

import (
	lab "colod/deploy/lab/etcd"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/witness"
	"colod/internal/certs"
	"colod/internal/test/must"
)

// becomes asks until the answer is as wanted: "" for none, else text in the error.
func becomes(t *testing.T, what string, ask func(context.Context) error, want string) {
	t.Helper()
	var err error
	for deadline := time.Now().Add(longEnough); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		err = ask(within(t, 3*time.Second))
		if want == "" && err == nil || want != "" && err != nil && strings.Contains(err.Error(), want) {
			return
		}
	}
	t.Errorf("%s: %v, want %q", what, err, want)
}

func ready(a *Witness, vms ...string) func(context.Context) error {
	return func(ctx context.Context) error { return a.Ready(ctx, vms...) }
}

// revision is how often the database was changed.
func revision(t *testing.T, a *Witness) int64 {
	t.Helper()
	res, err := a.endpoints[0].kv.Get(within(t, longEnough), a.identityKey())
	must.OK(t, err)
	return res.Header.Revision
}

// TestReadyChangesNothing: it leaves no trace in the database, and sees what a takeover would
// stumble over.
func TestReadyChangesNothing(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	r := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	before := revision(t, a)
	for range 10 {
		for _, vms := range [][]string{{"p", "without-record"}, {}} {
			must.OK(t, a.Ready(within(t, longEnough), vms...))
		}
	}
	if after := revision(t, a); after != before {
		t.Errorf("revision was %d, is %d", before, after)
	}
	holds(t, a, r)
	c.put(t, a, a.recordKey("q"), "?")
	if err := a.Ready(within(t, longEnough), "p", "q"); !errors.As(err, new(*CorruptError)) {
		t.Errorf("a record that cannot be read: %v", err)
	}
	if err := a.Ready(within(t, longEnough), "../p"); err == nil {
		t.Error("a wrong name was taken")
	}
	// What was compacted and cut out is history only.
	kv := a.endpoints[0].client
	if _, err := kv.Compact(within(t, longEnough), revision(t, a), clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	if _, err := kv.Defragment(within(t, longEnough), a.endpoints[0].place.getURL()); err != nil {
		t.Fatal(err)
	}
	becomes(t, "compacted", ready(a, "p"), "")
	won(t, a, r, record("p", 2, "b", ""))
}

// TestNotReady: each state in which etcd can be read, or is there, but would not carry out a
// takeover.
func TestNotReady(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	r := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	root := c.open(t, func(cfg *Config) {
		f := c.Identity(t, "root")
		cfg.TLS = TLS{CA: f.CA, Cert: f.Cert, Key: f.Key}
	})
	becomes(t, "root", root.checkParts, "")
	e := root.endpoints[0]
	st, err := e.client.Status(within(t, longEnough), e.place.getURL())
	must.OK(t, err)
	alarm := func(kind pb.AlarmType, action pb.AlarmRequest_AlarmAction) {
		t.Helper()
		m := pb.NewMaintenanceClient(e.client.ActiveConnection())
		if _, err := m.Alarm(within(t, longEnough), &pb.AlarmRequest{Action: action, MemberID: st.Header.MemberId, Alarm: kind}); err != nil {
			t.Fatal(err)
		}
	}
	for kind, want := range map[pb.AlarmType]string{
		pb.AlarmType_NOSPACE: "etcd's database is full: run etcdctl compact",
		pb.AlarmType_CORRUPT: "the data of a member are damaged: replace the member",
	} {
		alarm(kind, pb.AlarmRequest_ACTIVATE)
		becomes(t, kind.String(), ready(a, "p"), want)
		if err := a.Ready(within(t, longEnough), "p"); !refused(err) {
			t.Errorf("%v: it does not count as refused", kind)
		}
		// A colod that is started meanwhile can read which host is the primary, and finds the same.
		late := c.open(t)
		holds(t, late, r)
		becomes(t, kind.String()+", at a start", ready(late), want)
		// The outcome of a swap that is sent twice may rightly be unknown.
		once := c.open(t, func(cfg *Config) { cfg.Hedge, cfg.Attempt = longEnough, longEnough })
		holds(t, once, r)
		if _, err := once.Swap(within(t, longEnough), r, record("p", 2, "b", "")); err == nil || errors.Is(err, witness.ErrUnknown) {
			t.Errorf("%v: swap: %v", kind, err)
		}
		alarm(kind, pb.AlarmRequest_DEACTIVATE)
		becomes(t, kind.String()+" is over", ready(a, "p"), "")
	}

	must.OK(t, c.Pause(0))
	becomes(t, "frozen", ready(a, "p"), "etcd does not answer: "+c.Endpoints()[0]+": its host is unreachable or overloaded, it is frozen")
	if refused(a.Ready(within(t, time.Second), "p")) {
		t.Error("silence counts as a refusal")
	}
	must.OK(t, c.Continue(0))
	becomes(t, "not frozen", ready(a, "p"), "")

	ctx := within(t, longEnough)
	_, err = e.client.UserAddWithOptions(ctx, "root", "", &clientv3.UserAddOptions{NoPassword: true})
	for _, step := range []func() error{
		func() error { _, err := e.client.RoleAdd(ctx, "root"); return err },
		func() error { _, err := e.client.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := e.client.RoleAdd(ctx, "reader"); return err },
		func() error {
			_, err := e.client.RoleGrantPermission(ctx, "reader", "/colod/", "/colod0", clientv3.PermissionType(clientv3.PermRead))
			return err
		},
		func() error {
			_, err := e.client.UserAddWithOptions(ctx, "a", "", &clientv3.UserAddOptions{NoPassword: true})
			return err
		},
		func() error { _, err := e.client.UserGrantRole(ctx, "a", "reader"); return err },
		func() error { _, err := e.client.AuthEnable(ctx); return err },
	} {
		if err == nil {
			err = step()
		}
	}
	must.OK(t, err)
	holds(t, a, r)
	becomes(t, "may only read", ready(a, "p"), "etcd refuses the writes of this host: grant the user of this host's certificate read and write on keys that begin with /colod/")
}

func refused(err error) bool {
	why := new(witness.NotReadyError)
	return errors.As(err, &why) && why.Refused
}

// TestNoMajority: two of three members are killed.
func TestNoMajority(t *testing.T) {
	c := newCluster(t, 3)
	a := c.open(t)
	becomes(t, "all", ready(a, "p"), "")
	for i := range 2 {
		must.OK(t, c.Kill(i))
	}
	e := c.Endpoints()
	becomes(t, "one of three", ready(a, "p"), "etcd does not answer: "+e[0]+" and "+e[1]+": nothing listens there: start etcd")
	must.OK(t, c.Restart(0))
	becomes(t, "two of three", ready(a, "p"), "")
}

// TestParts: what still works today, and will not when it is needed.
func TestParts(t *testing.T) {
	ca, err := certs.NewAuthority("test", 0)
	must.OK(t, err)
	var dir string
	c := newCluster(t, 1, func(cfg *lab.Config) { cfg.Authority, dir = ca, cfg.Dir })
	gone := "https://127.0.0.1:9"
	own := TLS{CA: c.config(t).TLS.CA, Cert: filepath.Join(t.TempDir(), "a.pem")}
	own.Key = strings.TrimSuffix(own.Cert, "pem") + "key"
	certificate := func(validity time.Duration) {
		t.Helper()
		n, err := ca.Issue("a", validity)
		if err == nil {
			err = errors.Join(os.WriteFile(own.Cert, n.CertPEM, 0o600), os.WriteFile(own.Key, n.KeyPEM, 0o600))
		}
		must.OK(t, err)
	}
	certificate(0)
	kept := witness.Kept(filepath.Join(t.TempDir(), "arbiter.id"))
	becomes(t, "before the member was replaced", ready(c.open(t, func(cfg *Config) { cfg.TLS, cfg.Kept = own, kept })), "")
	a := c.open(t, func(cfg *Config) { cfg.Endpoints, cfg.TLS, cfg.Kept = append(cfg.Endpoints, gone), own, kept })
	parts := map[string]func(context.Context) error{}
	for _, p := range a.Parts() {
		parts[p.Name] = p.Check
	}
	member := strings.TrimPrefix(c.Endpoints()[0], "https://")
	becomes(t, "ready", ready(a), "")
	becomes(t, "member", parts[member], "")
	becomes(t, "certificate", parts["certificate"], "")
	becomes(t, "a member that was replaced", parts["127.0.0.1:9"], "no member of the cluster has this address: correct the endpoints, the members are "+c.Endpoints()[0])

	certificate(time.Second / 100)
	becomes(t, "expired certificate", parts["certificate"], own.Cert+", with which this host connects to etcd, expired on ")
	becomes(t, "expired certificate at the member", parts[member], "it refuses the certificate "+own.Cert)
	becomes(t, "the connection that exists", ready(a), "")
	certificate(20 * 24 * time.Hour)
	becomes(t, "20 of 20 days are left", parts["certificate"], "")
	becomes(t, "renewed certificate", parts[member], "")

	give := func(n *certs.Host, err error) {
		t.Helper()
		if err == nil {
			err = errors.Join(os.WriteFile(filepath.Join(dir, "m1", "cert.pem"), n.CertPEM, 0o600), os.WriteFile(filepath.Join(dir, "m1", "key.pem"), n.KeyPEM, 0o600))
		}
		must.OK(t, err)
	}
	end := time.Now().Add(20 * 24 * time.Hour).Truncate(time.Second)
	give(yearOld(ca, end))
	becomes(t, "the member's certificate ends in 20 days", parts[member], "its certificate expires on "+end.UTC().Format(time.DateOnly))
	becomes(t, "alerts know that by the error's type", func(ctx context.Context) error {
		if err := parts[member](ctx); !errors.As(err, new(certs.ExpiryError)) {
			return fmt.Errorf("another error: %v", err)
		}
		return nil
	}, "")
	if told := a.CertificateEnds()[member]; !told.Equal(end) {
		t.Errorf("it is said to end at %s, not %s", told, end)
	}
	give(ca.IssueMember("m1", []net.IP{net.IPv4(127, 0, 0, 1)}, time.Second/100))
	becomes(t, "expired certificate of the member", parts[member], "renew etcd's certificate, or set this host's clock")
	becomes(t, "the connection that exists", ready(a), "")
}

// yearOld is a certificate of a member that was made a year ago.
func yearOld(ca *certs.Authority, end time.Time) (*certs.Host, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	cert, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(3), Subject: pkix.Name{CommonName: "m1"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: end.AddDate(-1, 0, 0), NotAfter: end, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, ca.Cert, key.Public(), ca.Key)
	if err != nil {
		return nil, err
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	return &certs.Host{
		CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), KeyPEM: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8}),
	}, err
}
