package setup

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// first is a first host that listens on a socket, with a cluster that is ready unless a test makes
// it wait.
type first struct {
	*Server
	cluster *Cluster
	socket  string
	refused chan struct{}
	done    chan error
}

func settled(t *testing.T, c *Cluster) {
	t.Helper()
	if err := c.Ready([]string{"https://198.51.100.3:2379"}, func(*Grant) error { return nil }); err != nil {
		t.Error(err)
	}
}

func newFirst(t *testing.T, ready bool) *first {
	t.Helper()
	dir := t.TempDir()
	c := NewCluster("a")
	var err error
	if c.Hosts, err = MakeAuthority(filepath.Join(dir, "nodes"), "nodes"); err != nil {
		t.Fatal(err)
	}
	if c.Members, err = MakeAuthority(filepath.Join(dir, "etcd"), "etcd"); err != nil {
		t.Fatal(err)
	}
	if ready {
		settled(t, c)
	}
	s, err := NewServer()
	if err != nil {
		t.Fatal(err)
	}
	f := &first{s, c, filepath.Join(dir, "s"), make(chan struct{}, 100), make(chan error, 100)}
	s.Give = c.Give
	s.Done = func(_ Role, _ Request, err error) { f.done <- err }
	s.Refused = func(net.Addr) { f.refused <- struct{}{} }
	ln, err := net.Listen("unix", f.socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	end := make(chan error, 1)
	go func() { end <- s.Serve(ctx, ln) }()
	t.Cleanup(func() {
		stop()
		if err := <-end; err != nil {
			t.Error(err)
		}
	})
	return f
}

func (f *first) code(t *testing.T, role Role, valid time.Duration) Code {
	t.Helper()
	c, err := f.NewCode(role, "198.51.100.1:7419", valid)
	if err != nil {
		t.Fatal(err)
	}
	typed, err := ParseCode(c.String())
	if err != nil || typed != c {
		t.Fatalf("%s is read as %v: %v", c, typed, err)
	}
	return typed
}

func (f *first) dial(t *testing.T) net.Conn {
	t.Helper()
	conn, err := net.Dial("unix", f.socket)
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func (f *first) join(t *testing.T, c Code, name string, waits func(string)) (*Grant, error) {
	t.Helper()
	var got *Grant
	if waits == nil {
		waits = func(string) {}
	}
	address := "198.51.100.2"
	if c.Role == Witness {
		address = "198.51.100.7"
	}
	err := Join(t.Context(), f.dial(t), c, Request{Name: name, Address: address}, waits, func(g *Grant) error {
		got = g
		return nil
	})
	return got, err
}

// alone waits until no stranger is connected.
func (f *first) alone(t *testing.T) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) {
		f.mu.Lock()
		n := len(f.unknown)
		f.mu.Unlock()
		if n == 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d strangers stay", n)
		}
	}
}

// TestJoin: a host gets certificates that the others accept, and the key of no authority.
func TestJoin(t *testing.T) {
	f := newFirst(t, true)
	g, err := f.join(t, f.code(t, Host, time.Hour), "b", nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := <-f.done; err != nil {
		t.Error(err)
	}
	if g.First != "a" || len(g.Endpoints) != 1 {
		t.Errorf("%+v", g)
	}
	for _, id := range []Identity{g.Host, g.Etcd} {
		pair, err := tls.X509KeyPair(id.Cert, id.Key)
		if err != nil || pair.Leaf.VerifyHostname("b") != nil || pair.Leaf.IsCA {
			t.Errorf("certificate for %v: %v", pair.Leaf.DNSNames, err)
		}
		if bytes.Contains(id.CA, []byte("KEY")) {
			t.Error("the authority's key was sent")
		}
	}
	if bytes.Equal(g.Host.CA, g.Etcd.CA) {
		t.Error("nodes and etcd have one authority")
	}
	w, err := f.join(t, f.code(t, Witness, time.Hour), "m", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(w.Etcd.Cert, w.Etcd.Key)
	if err != nil || pair.Leaf.VerifyHostname("198.51.100.7") != nil || w.Host.Key != nil {
		t.Errorf("witness: %v, %+v", err, w)
	}
}

// TestCodeIsValidOnce: not for another role, not after its time, not twice, and not if it is wrong.
// A refusal does not say which.
func TestCodeIsValidOnce(t *testing.T) {
	f := newFirst(t, true)
	good := f.code(t, Host, time.Hour)
	wrong, role, pin := good, good, good
	wrong.secret[0] ^= 1
	role.Role = Witness
	pin.pin[0] ^= 1
	expired := f.code(t, Witness, -time.Second)
	for name, c := range map[string]Code{"wrong": wrong, "another role": role, "expired": expired} {
		if g, err := f.join(t, c, "b", nil); !errors.Is(err, ErrRefused) || g != nil {
			t.Errorf("%s: %v, %v", name, g, err)
		}
		<-f.refused
	}
	if _, err := f.join(t, pin, "b", nil); !errors.Is(err, errPin) {
		t.Errorf("a host with another certificate: %v", err)
	}
	if _, err := f.join(t, good, "b", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := f.join(t, good, "c", nil); !errors.Is(err, ErrRefused) {
		t.Errorf("used twice: %v", err)
	}
}

// TestCutWhileWaiting: a host whose connection broke before it got anything uses the same code
// again.
func TestCutWhileWaiting(t *testing.T) {
	f := newFirst(t, false)
	c := f.code(t, Host, time.Hour)
	ctx, cut := context.WithCancel(t.Context())
	err := Join(ctx, f.dial(t), c, Request{Name: "b", Address: "198.51.100.2"}, func(what string) { cut() }, func(*Grant) error { return errors.New("got a grant") })
	if !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	settle := sync.OnceFunc(func() { settled(t, f.cluster) }) // the first host repeats what it waits for
	_, err = f.join(t, c, "b", func(what string) {
		if what != "the witness" {
			t.Errorf("waits for %q", what)
		}
		settle()
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := <-f.done; err != nil {
		t.Error(err)
	}
}

// TestCutAfterGrant: the first host learns that the code was used in vain, and the code stays used.
func TestCutAfterGrant(t *testing.T) {
	f := newFirst(t, true)
	c := f.code(t, Host, time.Hour)
	conn := f.dial(t)
	_ = Join(t.Context(), conn, c, Request{Name: "b", Address: "198.51.100.2"}, func(string) {}, func(*Grant) error { return conn.Close() })
	if err := <-f.done; err == nil || !strings.Contains(err.Error(), "the connection broke") {
		t.Errorf("the first host does not know it: %v", err)
	}
	if _, err := f.join(t, c, "b", nil); !errors.Is(err, ErrRefused) {
		t.Errorf("used twice: %v", err)
	}
}

// TestTwoHostsAtOnce: of hosts with the same code, one gets a grant.
func TestTwoHostsAtOnce(t *testing.T) {
	f := newFirst(t, false)
	c := f.code(t, Host, time.Hour)
	waiting := make(chan struct{}, 2)
	var mu sync.Mutex
	grants := 0
	var all sync.WaitGroup
	for _, name := range []string{"b", "c"} {
		conn := f.dial(t)
		all.Go(func() {
			once := sync.OnceFunc(func() { waiting <- struct{}{} })
			err := Join(t.Context(), conn, c, Request{Name: name, Address: "198.51.100.2"}, func(string) { once() }, func(*Grant) error {
				mu.Lock()
				defer mu.Unlock()
				grants++
				return nil
			})
			if err != nil && !strings.Contains(err.Error(), errTaken.Error()) {
				t.Errorf("%s: %v", name, err)
			}
		})
		<-waiting
	}
	settled(t, f.cluster)
	all.Wait()
	if grants != 1 {
		t.Errorf("%d hosts got a grant", grants)
	}
}

// TestStrangers: who has no code gets no byte after the handshake, and cannot keep others out.
func TestStrangers(t *testing.T) {
	f := newFirst(t, true)
	c := f.code(t, Host, time.Hour)
	var idle []net.Conn
	for range perAddress {
		idle = append(idle, f.dial(t))
	}
	refused := f.dial(t) // one more of this address
	if n, err := refused.Read(make([]byte, 1)); n != 0 || err == nil {
		t.Errorf("%d bytes, %v", n, err)
	}
	for _, conn := range idle {
		conn.Close()
	}
	f.alone(t)
	conn := tls.Client(f.dial(t), &tls.Config{InsecureSkipVerify: true})
	if _, err := conn.Write(make([]byte, 32)); err != nil {
		t.Fatal(err)
	}
	if said, _ := io.ReadAll(conn); len(said) != 0 {
		t.Errorf("a stranger learns %q", said)
	}
	<-f.refused
	if _, err := f.join(t, c, "b", nil); err != nil {
		t.Error(err)
	}
}

// TestManyAddresses: the oldest stranger makes room.
func TestManyAddresses(t *testing.T) {
	s := &Server{}
	var all []*from
	for i := range strangers + 1 {
		c := &from{at: net.IPv4(192, 0, 2, byte(i))}
		all = append(all, c)
		if !s.admit(c) {
			t.Fatalf("number %d was refused", i)
		}
	}
	if !all[0].closed || all[1].closed || len(s.unknown) != strangers {
		t.Errorf("%v %v %d", all[0].closed, all[1].closed, len(s.unknown))
	}
}

type from struct {
	net.Conn
	at     net.IP
	closed bool
}

func (f *from) RemoteAddr() net.Addr { return &net.TCPAddr{IP: f.at} }
func (f *from) Close() error         { f.closed = true; return nil }

// TestNames: no host gets a certificate that is good for another one. Hosts that were installed
// from one image have one name.
func TestNames(t *testing.T) {
	f := newFirst(t, true)
	f.cluster.Connected = func() []string { return []string{"twin"} }
	for name, want := range map[string]string{"a": "another host", "twin": "another host", "192.0.2.1": "not a valid host name", "x y": "not a valid host name"} {
		if _, err := f.join(t, f.code(t, Host, time.Hour), name, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := f.join(t, f.code(t, Witness, time.Hour), "b", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := f.join(t, f.code(t, Host, time.Hour), "b", nil); err == nil || !strings.Contains(err.Error(), "another host") {
		t.Errorf("host with the witness's name: %v", err)
	}
}

func TestParseCode(t *testing.T) {
	var c Code
	c.Role, c.Address = Host, "198.51.100.1:7419"
	for _, address := range []string{"198.51.100.1:7419", "198.51.100.1:7500", "[2001:db8::1]:7419", "[2001:db8::1]:7500"} {
		c.Address = address
		if got, err := ParseCode(strings.ToUpper(c.String())); err != nil || got != c {
			t.Errorf("%s: %v, %v", c, got, err)
		}
	}
	for _, text := range []string{"", "host@198.51.100.1/", "host@198.51.100.1/0000", "guest" + c.String()[4:], strings.Replace(c.String(), "/", "", 1), "host@a.example/" + strings.Repeat("0", 32)} {
		if _, err := ParseCode(text); err == nil {
			t.Errorf("%q is taken for a code", text)
		}
	}
}
