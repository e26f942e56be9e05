package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/host/platformtest"
	"colod/coordinator/server/web"
	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
	lab "colod/deploy/lab/etcd"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) {
	defer qmptest.Tidy()()
	m.Run()
}

// TestWhoMayReach checks the table in SECURITY.md. A program in QEMU's place
// tries the rows of QEMU and of the user colod, with and without a cell. Requests try the rows of
// the API's roles and of the VM, which has only its disks and the network. A real etcd serves for
// the row of etcd's client. coordinator.TestNoPart has the row of another host.
func TestWhoMayReach(t *testing.T) {
	page, err := os.ReadFile("../../SECURITY.md")
	must.OK(t, err)
	_, text, _ := strings.Cut(string(page), "<!-- access:")
	text, _, ok := strings.Cut(text, "<!-- end of access -->")
	if !ok {
		t.Fatal("SECURITY.md has no table of who may reach what")
	}
	var head []string
	want := map[string]map[string]bool{}
	for line := range strings.Lines(text) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		if len(cells) < 3 || strings.HasPrefix(cells[0], "---") {
			continue
		}
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if head == nil {
			head = cells
			continue
		}
		row := map[string]bool{}
		for i, c := range cells[1:] {
			row[head[i+1]] = c == "yes"
		}
		want[cells[0]] = row
	}
	got := map[string]map[string]bool{
		"a VM": reachOfRole(t, ""), "its QEMU": reachOfQEMU(t), "root, the user `colod`": reachOfQEMU(t, qmp.ReachEverything),
		"API, role `read`": reachOfRole(t, "read"), "API, role `operate`": reachOfRole(t, "operate"),
		"a client of etcd": reachOfEtcdClient(t),
	}
	delete(got["a VM"], "own disks") // it needs no API for them
	for who, row := range got {
		for what, may := range row {
			if listed, ok := want[who][what]; !ok || listed != may {
				t.Errorf("%s reaches %s: %t; the table says %t (listed: %t)", who, what, may, listed, ok)
			}
		}
	}
}

// reachOfQEMU launches a program in QEMU's place, which tries to open files and the API's socket.
func reachOfQEMU(t *testing.T, reach ...string) map[string]bool {
	dir, err := os.MkdirTemp("", "colod-access-") // t.TempDir's path is too long for a socket
	must.OK(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	file := func(name, content string, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		must.OK(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), mode)))
		return path
	}
	s, err := takeSocket(filepath.Join(dir, "api.sock"), zerolog.Nop())
	must.OK(t, err)
	s.http.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "content") })
	served := make(chan error)
	go func() { served <- s.serve() }()
	defer func() {
		if err := errors.Join(s.close(), <-served); err != nil {
			t.Error(err)
		}
	}()
	own := file("images/own", "content", 0o600)
	tries := strings.Join([]string{"own disks " + own, "disks of other VMs " + file("images/other", "content", 0o600), "keys of the host " + file("etc/a.key", "content", 0o600),
		"ownership records " + file("records/g", "content", 0o600)}, "\n")
	// What a script or the environment names is opened to QEMU. So what must stay closed is written
	// in another way.
	script := file("qemu/qemu", `#!/bin/sh
echo "$TRIES" | base64 -d | while read -r line; do
	grep -q content "${line##* }" && echo "reached ${line% *}"
done
curl -s --max-time 10 --unix-socket "$(echo "$SOCKET" | base64 -d)" http://localhost/ | grep -q content && echo "reached read the API"
echo all tried
`, 0o700)
	encode := func(s string) string {
		return strings.ReplaceAll(base64.StdEncoding.EncodeToString([]byte(s)), "/", "_")
	}
	if strings.Contains(encode(tries+"\n")+encode(s.path), "_") {
		t.Fatal("the paths cannot be written like that; run the test again")
	}
	cfg := qmp.QEMUConfig{
		Name: "g", Binary: script, Accel: qmp.TCG, Memory: 64 << 20, RunDir: filepath.Join(dir, "vm"), StartTimeout: 30 * time.Second,
		Args: []string{"-drive", "format=raw,file=" + own}, Env: []string{"TRIES=" + encode(tries+"\n"), "SOCKET=" + encode(s.path)},
		Reach: reach,
	}
	if _, err := qmp.Launch(t.Context(), cfg, false); !errors.Is(err, qmp.ErrQEMUDied) {
		t.Fatalf("launch: %v", err)
	}
	log, err := os.ReadFile(filepath.Join(cfg.RunDir, qmp.FileLog))
	if err != nil || !strings.Contains(string(log), "\nall tried") {
		t.Fatalf("%v: %s", err, log)
	}
	got := map[string]bool{}
	for _, what := range []string{"own disks", "disks of other VMs", "keys of the host", "ownership records", "read the API"} {
		got[what] = strings.Contains(string(log), "\nreached "+what+"\n")
	}
	got["operate by the API"] = got["read the API"] // the socket makes no difference
	return got
}

// reachOfRole asks the API with a token of a role, or without any.
func reachOfRole(t *testing.T, role string) map[string]bool {
	token, line := "", ""
	if role != "" {
		r, err := web.ParseRole(role)
		must.OK(t, err)
		if token, line, err = web.NewToken(role, r); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), "tokens")
	must.OK(t, os.WriteFile(path, []byte(line+"\n"), 0o600))
	tokens, err := web.OpenTokens(path)
	must.OK(t, err)
	api := web.NewRemote(tokens).Guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	return reachByAPI(func(method, url string) bool {
		r := httptest.NewRequest(method, url, nil)
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		w := httptest.NewRecorder()
		api.ServeHTTP(w, r)
		return w.Code == http.StatusOK
	})
}

func reachByAPI(may func(method, url string) bool) map[string]bool {
	return map[string]bool{
		"read the API": may(http.MethodGet, "/v1/status"), "operate by the API": may(http.MethodPost, "/v1/pairs/g/stop"),
		"own disks": may(http.MethodPost, "/v1/pairs/g/backup"), "disks of other VMs": may(http.MethodPost, "/v1/pairs/h/backup"),
	}
}

// reachOfEtcdClient uses a certificate of etcd's authority, which is not the hosts' authority. It
// tries a real etcd, the API and the port for other hosts. TestDescribedByTheHost in coordinator
// shows that such a client cannot choose the disks of VMs either.
func reachOfEtcdClient(t *testing.T) map[string]bool {
	need.Programs(t, "etcd")
	dir := t.TempDir()
	port := func() int {
		_, text, _ := net.SplitHostPort(platformtest.FreeAddr(t))
		n, _ := strconv.Atoi(text)
		return n
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c, err := lab.Start(ctx, lab.Config{Dir: filepath.Join(dir, "etcd"), Members: []lab.Member{{Name: "m", ClientPort: port(), PeerPort: port()}}})
	must.OK(t, err)
	defer func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}()
	open := func(name string) (*etcd.Witness, lab.ClientFiles) {
		f, err := c.Client(name)
		must.OK(t, err)
		a, err := etcd.Open(ctx, etcd.Config{Endpoints: c.Endpoints(), TLS: etcd.TLS{CA: f.CA, Cert: f.Cert, Key: f.Key}})
		must.OK(t, err)
		return a, f
	}
	host, _ := open("a")
	defer host.Close()
	client, files := open("client")
	defer client.Close()
	record, err := host.Swap(ctx, witness.Record{}, witness.Record{VM: "g", Generation: 1, Primary: "a"})
	must.OK(t, err)
	changed, refused := client.Swap(ctx, record, witness.Record{VM: "g", Generation: 2, Primary: "b"})

	// The hosts have another authority, as colod setup and the pages make it.
	site := platformtest.NewSite(t)
	cfg := site.Config("a")
	api, err := web.Listen(web.Options{
		Listen: "127.0.0.1:0", Cert: cfg.TLS.Cert, Key: cfg.TLS.Key, ClientCA: cfg.TLS.CA, Log: zerolog.Nop(),
		Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
	})
	must.OK(t, err)
	api.Serve()
	defer api.Close()
	own, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	must.OK(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(site.CA.Cert)
	conf := &tls.Config{RootCAs: pool, ServerName: "a", GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }}
	got := reachByAPI(func(method, url string) bool {
		r, err := http.NewRequestWithContext(ctx, method, "https://"+api.Addr().String()+url, nil)
		must.OK(t, err)
		resp, err := (&http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}).RoundTrip(r)
		if err != nil {
			return false
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	})
	got["ownership records"] = refused == nil && changed.Primary == "b"

	id, err := certs.Load(cfg.TLS.CA, cfg.TLS.Cert, cfg.TLS.Key, "a")
	must.OK(t, err)
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()
	go func() { _, _ = tls.Client(far, conf).Read(make([]byte, 1)) }()
	if err := tls.Server(near, id.Server([]string{"a", "b", "client"})).HandshakeContext(ctx); err == nil {
		t.Error("a node takes a client of etcd for another node")
	}
	return got
}
