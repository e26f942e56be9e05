package doctor

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/config"
	"colod/internal/test/must"
)

// TestWitness: an etcd that answers is fine, and an etcd that does not is worth a note, because VMs
// run without it.
func TestWitness(t *testing.T) {
	dir := t.TempDir()
	a, err := setup.MakeAuthority(dir, "etcd")
	must.OK(t, err)
	member, err := a.Issue("m", net.IPv4(127, 0, 0, 1))
	must.OK(t, err)
	e := config.EtcdArbiter{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "m.pem"), Key: filepath.Join(dir, "m.key")}
	pair, err := tls.X509KeyPair(member.Cert, member.Key)
	must.OK(t, errors.Join(err, os.WriteFile(e.Cert, member.Cert, 0o600), os.WriteFile(e.Key, member.Key, 0o600)))
	healthy := true
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !healthy {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	srv.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	srv.StartTLS()
	defer srv.Close()
	e.Endpoints = []string{srv.URL}
	for _, want := range []Level{OK, Note} {
		var got []Level
		checkWitness(t.Context(), func(_ string, l Level, _, format string, a ...any) {
			t.Logf(format, a...)
			got = append(got, l)
		}, &config.Config{Arbiter: config.Arbiter{Etcd: &e}})
		if fmt.Sprint(got) != fmt.Sprint([]Level{want}) {
			t.Errorf("%v, want %v", got, want)
		}
		healthy = false
	}
}
