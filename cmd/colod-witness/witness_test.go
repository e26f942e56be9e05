package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
)

// asProgram in the environment makes the test binary colod-witness, for an etcd that ends its
// process.
const asProgram = "COLOD_TEST_AS_WITNESS"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	m.Run()
}

// hosts are a first host that shows codes, and the certificates of another host of its group.
type hosts struct {
	*setup.Server
	members *setup.Authority
	address string
	files   etcd.TLS
	came    chan setup.Request
}

func newHosts(t *testing.T, first string) *hosts {
	t.Helper()
	dir := t.TempDir()
	h := &hosts{came: make(chan setup.Request, 10)}
	var err error
	if h.members, err = setup.MakeAuthority(filepath.Join(dir, "ca"), "etcd of "+first); err != nil {
		t.Fatal(err)
	}
	id, err := h.members.Issue("b", nil)
	must.OK(t, err)
	h.files = etcd.TLS{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "b.pem"), Key: filepath.Join(dir, "b.key")}
	must.OK(t, errors.Join(os.WriteFile(h.files.CA, id.CA, 0o600), os.WriteFile(h.files.Cert, id.Cert, 0o600), os.WriteFile(h.files.Key, id.Key, 0o600)))
	if h.Server, err = setup.NewServer(); err != nil {
		t.Fatal(err)
	}
	h.Give = func(_ context.Context, _ setup.Role, r setup.Request, _ func(string)) (*setup.Grant, error) {
		id, err := h.members.Issue(r.Name, net.ParseIP(r.Address))
		return &setup.Grant{First: first, Etcd: id, Port: firstPort}, err
	}
	h.Refused = func(net.Addr) {}
	h.Done = func(_ setup.Role, r setup.Request, err error) {
		if err != nil {
			t.Error(err)
		}
		h.came <- r
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	h.address = ln.Addr().String()
	ctx, stop := context.WithCancel(context.Background())
	end := make(chan error, 1)
	go func() { end <- h.Serve(ctx, ln) }()
	t.Cleanup(func() {
		stop()
		if err := <-end; err != nil {
			t.Error(err)
		}
	})
	return h
}

// run is a command line. It returns what was printed.
func run(ctx context.Context, args ...string) (string, error) {
	var out bytes.Buffer
	c := command(&out)
	c.SetArgs(args)
	err := c.ExecuteContext(ctx)
	return out.String(), err
}

// join types the line of the first host, and returns what the hosts learn of the witness. end ends
// it.
func (h *hosts) join(t *testing.T, dir string) (r setup.Request, end func()) {
	t.Helper()
	code, err := h.NewCode(setup.Witness, h.address, time.Hour)
	must.OK(t, err)
	return h.start(t, "setup", code.String(), "--name", "m", "--dir", dir)
}

func (h *hosts) start(t *testing.T, args ...string) (r setup.Request, end func()) {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		said, err := run(ctx, args...)
		t.Log(said)
		ended <- err
	}()
	end = func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	if args[0] != "setup" {
		return r, end
	}
	select {
	case r = <-h.came:
	case err := <-ended:
		t.Fatalf("setup has ended: %v", err)
	}
	return r, end
}

func (h *hosts) witness(t *testing.T, endpoint string) *etcd.Witness {
	t.Helper()
	a, err := etcd.Open(t.Context(), etcd.Config{Endpoints: []string{endpoint}, TLS: h.files, Timeout: time.Minute})
	must.OK(t, err)
	t.Cleanup(func() { a.Close() })
	return a
}

func statusOf(t *testing.T, dir string) map[string]state {
	t.Helper()
	said, err := run(t.Context(), "status", "--json", "--dir", dir)
	var got struct{ Groups []state }
	if bad := json.Unmarshal([]byte(said), &got); bad != nil {
		t.Fatalf("%v, %v: %s", bad, err, said)
	}
	all := map[string]state{}
	for _, s := range got.Groups {
		all[s.Name] = s
	}
	return all
}

func record(generation uint64) witness.Record {
	return witness.Record{VM: "guest1", Generation: generation, Primary: "a", Secondary: "b", Reason: "test"}
}

// TestTwoGroups: hosts with an authority of their own keep their records at one witness, and cannot
// reach those of others. The records outlive the witness, and come back from a backup.
func TestTwoGroups(t *testing.T) {
	dir := t.TempDir()
	one, two := newHosts(t, "a"), newHosts(t, "a")
	r1, end := one.join(t, dir)
	r2, end2 := two.join(t, dir)
	defer func() { end2() }()
	if r1.Endpoint() == r2.Endpoint() {
		t.Fatalf("both use %s", r1.Endpoint())
	}
	a := one.witness(t, r1.Endpoint())
	if _, err := a.Swap(t.Context(), witness.Record{}, record(1)); err != nil {
		t.Fatal(err)
	}
	must.OK(t, errors.Join(a.RegisterHost(t.Context(), registry.Node{Name: "b"}), a.Ready(t.Context(), "guest1")))
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // silence and a refusal are the same here
	defer cancel()
	if got, err := two.witness(t, r1.Endpoint()).Get(ctx, "guest1"); err == nil {
		t.Errorf("another group reads %v", got)
	}
	if got, err := two.witness(t, r2.Endpoint()).Get(t.Context(), "guest1"); err != nil || got.Generation != 0 {
		t.Errorf("the other group has %v, %v", got, err)
	}
	now := statusOf(t, dir)
	if s := now["a"]; !s.Healthy || len(s.Hosts) != 1 || s.Hosts[0] != (host{"b", true}) || s.CertificateEnd == nil || s.Size == 0 {
		t.Errorf("status: %+v", s)
	}
	if s := now["a-2"]; !s.Healthy || len(s.Hosts) != 0 {
		t.Errorf("status of the others: %+v", s)
	}
	if _, err := run(t.Context(), "restore", "a", "--dir", dir); !errors.Is(err, errRuns) {
		t.Errorf("restore while it runs: %v", err)
	}
	if _, err := run(t.Context(), "remove", "a", "--dir", dir); err == nil || !strings.Contains(err.Error(), "host b uses") {
		t.Errorf("remove while it is used: %v", err)
	}
	end()
	if s := statusOf(t, dir)["a"]; s.Healthy || len(s.Problems) != 1 {
		t.Errorf("status of one that has ended: %+v", s)
	}

	// A new certificate for hosts that are known: port and data stay.
	before, err := os.ReadFile(filepath.Join(dir, "a", "member.pem"))
	must.OK(t, err)
	again, end := one.join(t, dir)
	if after, err := os.ReadFile(filepath.Join(dir, "a", "member.pem")); err != nil || bytes.Equal(before, after) || again != r1 {
		t.Errorf("the certificate is not renewed: %v, %v", again, err)
	}
	if got, err := a.Get(t.Context(), "guest1"); err != nil || got != record(1) {
		t.Errorf("after a restart: %v, %v", got, err)
	}
	end()
	backup(t, dir, one, r1)
	if said, err := run(t.Context(), "remove", "a", "--dir", dir); err != nil || !strings.Contains(said, filepath.Join(dir, "a")) {
		t.Errorf("remove: %v: %s", err, said)
	}
	if now := statusOf(t, dir); len(now) != 1 || !now["a-2"].Healthy {
		t.Errorf("after remove: %+v", now)
	}
}

// TestKeepsAddress: the machine does not see the address by which hosts reach it in a cloud, and a
// renewal without it changes nothing.
func TestKeepsAddress(t *testing.T) {
	h, dir := newHosts(t, "a"), t.TempDir()
	h.Done = func(_ setup.Role, r setup.Request, _ error) { h.came <- r }
	line := func() string {
		code, err := h.NewCode(setup.Witness, h.address, time.Hour)
		must.OK(t, err)
		return code.String()
	}
	_, end := h.start(t, "setup", line(), "--name", "m", "--dir", dir, "--address", "127.0.0.2")
	end()
	before, err := os.ReadFile(filepath.Join(dir, "a", "member.pem"))
	must.OK(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := run(ctx, "setup", line(), "--name", "m", "--dir", dir); err == nil || !strings.Contains(err.Error(), "with --address 127.0.0.2") {
		t.Errorf("without the address: %v", err)
	}
	if after, err := os.ReadFile(filepath.Join(dir, "a", "member.pem")); err != nil || !bytes.Equal(before, after) {
		t.Errorf("the certificate was changed, %v", err)
	}
}

// TestRefuses what cannot work, with the cause.
func TestRefuses(t *testing.T) {
	h := newHosts(t, "a")
	line, err := h.NewCode(setup.Host, h.address, time.Hour)
	must.OK(t, err)
	dir := t.TempDir()
	for want, args := range map[string][]string{
		"not a whole code":      {"setup", "witness@198.51.100.1/abc"},
		"for the second host":   {"setup", line.String()},
		"not a valid host name": {"setup", "witness" + strings.TrimPrefix(line.String(), "host"), "--name", "x y"},
		"no hosts use":          {"status"},
		"type the line":         {"run"},
		"is empty":              {"restore", "a"},
		"refused the code":      {"setup", "witness" + strings.TrimPrefix(line.String(), "host"), "--name", "m"},
	} {
		if _, err := run(t.Context(), append(args, "--dir", dir)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", args, err, want)
		}
	}
}

// TestFiles: certificates that were made elsewhere do as well as a code. A new authority leaves the
// records with their hosts, if one file has both.
func TestFiles(t *testing.T) {
	dir, files := t.TempDir(), t.TempDir()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	args := []string{"setup", "--files", files, "--hosts", "A", "--name", "m", "--address", "127.0.0.1", "--port", port, "--dir", dir}
	bring := func(h *hosts, trusted ...*hosts) {
		id, err := h.members.Issue("m", net.IPv4(127, 0, 0, 1))
		must.OK(t, err)
		id.CA = nil
		for _, other := range trusted {
			ca, err := os.ReadFile(other.files.CA)
			must.OK(t, err)
			id.CA = append(id.CA, ca...)
		}
		for name, data := range map[string][]byte{"ca.pem": id.CA, "member.pem": id.Cert, "member.key": id.Key} {
			must.OK(t, os.WriteFile(filepath.Join(files, name), data, 0o600))
		}
	}
	serve := func(h *hosts) (identity string, end func()) {
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() {
			_, err := run(ctx, args...)
			ended <- err
		}()
		a := h.witness(t, "https://127.0.0.1:"+port)
		for identity, err = a.Identity(t.Context()); err != nil; identity, err = a.Identity(t.Context()) {
			select {
			case err := <-ended:
				t.Fatalf("the witness has ended: %v", err)
			case <-time.After(20 * time.Millisecond): // it has not started
			}
		}
		return identity, func() {
			stop()
			if err := <-ended; err != nil && !strings.Contains(err.Error(), context.Canceled.Error()) { // setup may still look at it
				t.Error(err)
			}
		}
	}
	one, next := newHosts(t, "A"), newHosts(t, "A")
	bring(one, one)
	if _, err := run(t.Context(), args...); err == nil || !strings.Contains(err.Error(), "is free on 127.0.0.1") {
		t.Errorf("a port of another program: %v", err)
	}
	ln.Close()
	before, end := serve(one)
	end()
	bring(one, one, next)
	_, end = serve(one)
	end()
	bring(next, next)
	after, end := serve(next)
	defer end()
	if all, err := sites(dir); err != nil || len(all) != 1 || all[0].name() != "a" || before != after {
		t.Errorf("with a new authority there are %v, %v, and the cluster %s was %s", all, err, after, before)
	}
}

// backup loses the data of a witness, and takes them back.
func backup(t *testing.T, dir string, h *hosts, r setup.Request) {
	s, err := choose(dir, "a")
	must.OK(t, err)
	_, end := h.start(t, "run", "a", "--dir", dir)
	a := h.witness(t, r.Endpoint())
	id, err := a.Identity(t.Context())
	must.OK(t, err)
	var all []saved
	for len(all) == 0 { // soon after the start
		if all, err = s.backups(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	end()
	must.OK(t, os.WriteFile(filepath.Join(s.data(), "member/snap/db"), bytes.Repeat([]byte("damage"), 10000), 0o600))
	program := exec.CommandContext(t.Context(), os.Args[0], "run", "a", "--dir", dir)
	program.Env = append(os.Environ(), asProgram+"=1")
	logged, err := program.CombinedOutput()
	cure := "colod-witness restore a --dir " + dir
	if status := statusOf(t, dir)["a"].Problems; err == nil || !strings.Contains(string(logged), cure) || !strings.Contains(strings.Join(status, " "), cure) {
		t.Errorf("with a damaged database: %v, status %q, log\n%s", err, status, logged)
	}
	must.OK(t, os.RemoveAll(s.data()))
	if said, err := run(t.Context(), "restore", "a", "--dir", dir); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	_, end = h.start(t, "run", "a", "--dir", dir)
	defer end()
	if got, err := a.Get(t.Context(), "guest1"); err != nil || got != record(1) {
		t.Errorf("after a restore: %v, %v", got, err)
	}
	if now, err := h.witness(t, r.Endpoint()).Identity(t.Context()); err != nil || now != id {
		t.Errorf("after a restore it is another cluster: %s, not %s: %v", now, id, err)
	}
}

// FuzzSite: settings that are taken are of this program, and have an address.
func FuzzSite(f *testing.F) {
	f.Add([]byte(`{"format":1,"first":"a","name":"m","address":"198.51.100.3","port":2379}`))
	f.Add([]byte(`{"format":2}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if s, err := parseSite("a", data); err == nil && (s.Format != format || net.ParseIP(s.Address) == nil || s.Port <= 0) {
			t.Errorf("%+v", s.settings)
		}
	})
}
