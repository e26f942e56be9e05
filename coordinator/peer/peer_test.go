package peer

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"colod/internal/certs"
	"colod/internal/test/must"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestPreamble(t *testing.T) {
	for _, c := range []Class{ClassCtl, ClassNet, ClassState, ClassDisk, ClassAPI, ClassTrial} {
		for _, plain := range []bool{false, true} {
			var b bytes.Buffer
			if err := writePreamble(&b, c, plain); err != nil || b.Len() != preambleLen {
				t.Fatalf("%d bytes, %v", b.Len(), err)
			}
			b.WriteString("rest")
			if class, p, err := readPreamble(&b); err != nil || class != c || p != plain || b.String() != "rest" {
				t.Errorf("%v %v became %v %v, %v, rest %q", c, plain, class, p, err, b.String())
			}
		}
	}
	for text, want := range map[string]string{
		"":                                   "EOF",
		"COLOD\x01\x01":                      "unexpected EOF",
		"GET / HTTP/1.1\r\n":                 "begins with \"GET /\"",
		"COLOD\x02\x01" + zeros(9):           "version 2",
		"COLOD\x01\x00" + zeros(9):           "class 0",
		"COLOD\x01\x07" + zeros(9):           "class 7",
		"COLOD\x01\x01\x02" + zeros(8):       "reserved bytes",
		"COLOD\x01\x01\x00" + zeros(7) + "x": "reserved bytes",
	} {
		if _, _, err := readPreamble(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func zeros(n int) string { return strings.Repeat("\x00", n) }

func FuzzPreamble(f *testing.F) {
	f.Add([]byte("COLOD\x01\x01" + zeros(9)))
	f.Add([]byte("COLOD\x01\x03\x01" + zeros(8)))
	f.Fuzz(func(t *testing.T, data []byte) {
		class, plain, err := readPreamble(bytes.NewReader(data))
		if err != nil {
			return
		}
		var b bytes.Buffer
		if werr := writePreamble(&b, class, plain); werr != nil || !bytes.HasPrefix(data, b.Bytes()) {
			t.Fatalf("%q is read as %v %v, which is written %q", data, class, plain, b.Bytes())
		}
	})
}

var frames = []*frame{
	{Hello: &hello{Host: "a", Boot: 1 << 60, Version: "1.2"}},
	{Beat: &beat{Seq: 9, Time: 12345, Echo: 777, Held: 5}},
	{VM: &note{Name: "guest1", Kind: "status", Body: json.RawMessage(`{"state":"idle"}`)}},
}

func TestFrames(t *testing.T) {
	var wire []byte
	for _, f := range frames {
		var err error
		if wire, err = appendFrame(wire, f); err != nil {
			t.Fatal(err)
		}
	}
	r, buf := bytes.NewReader(wire), []byte(nil)
	for _, want := range frames {
		var got *frame
		var err error
		if got, buf, err = readFrame(r, buf); err != nil {
			t.Fatal(err)
		}
		clear(buf) // the frame must not live in it
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("frame changed:\n%s", d)
		}
	}
	if _, _, err := readFrame(r, buf); err != io.EOF {
		t.Errorf("at the end: %v", err)
	}
	if _, err := appendFrame(nil, &frame{VM: &note{Name: "g", Kind: "k", Body: json.RawMessage(`"` + strings.Repeat("x", MaxFrame) + `"`)}}); err == nil {
		t.Error("a frame that is too long is written")
	}
}

func TestFramesRefused(t *testing.T) {
	framed := func(s string) string { return string([]byte{0, 0, byte(len(s) >> 8), byte(len(s))}) + s }
	for text, want := range map[string]string{
		"\x00\x00":                       "unexpected EOF",
		"\x00\x00\x00\x00":               "length 0",
		"\xff\xff\xff\xff":               "length 4294967295",
		"\x00\x00\x00\x05ab":             "unexpected EOF",
		framed("{}"):                     "0 parts",
		framed("nonsense"):               "bad frame",
		framed(`{"beat":{"seq":1}} x`):   "after top-level value",
		framed(`{"beat":{},"hello":{}}`): "hello with a host name of 0",
		framed(`{"hello":{"node":""}}`):  "hello with a host name of 0",
		framed(`{"pair":{"name":"g"}}`):  "without name, kind or body",
		framed(`{"beat":{"seq":-1}}`):    "bad frame",
		framed(`{"pair":{"name":"` + strings.Repeat("g", 100) + `","kind":"k","body":{}}}`): "too long ones",
	} {
		if _, _, err := readFrame(strings.NewReader(text), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: %v, want %q", text, err, want)
		}
	}
}

// FuzzFrame: a frame or an error; never more memory than the bound; what is
// accepted survives being sent again.
func FuzzFrame(f *testing.F) {
	var all []byte
	for _, x := range frames {
		b, err := appendFrame(nil, x)
		must.OK(f, err)
		f.Add(b)
		all = append(all, b...)
	}
	f.Add(all)
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, data []byte) {
		r, buf := bytes.NewReader(data), []byte(nil)
		for {
			var x *frame
			var err error
			x, buf, err = readFrame(r, buf)
			if (err == nil) == (x == nil) || cap(buf) > MaxFrame {
				t.Fatalf("frame %v with error %v, buffer of %d", x, err, cap(buf))
			}
			if err != nil {
				return
			}
			b, err := appendFrame(nil, x)
			if err != nil {
				continue // it may grow by quoting
			}
			if _, _, err := readFrame(bytes.NewReader(b), nil); err != nil {
				t.Fatalf("%q is not accepted again: %v", b, err)
			}
		}
	})
}

func TestLiveness(t *testing.T) {
	const ms = time.Millisecond
	l := newLiveness(50*ms, 250*ms, 0)
	now := time.Duration(0)
	look := func(d time.Duration) bool { now += d; return l.look(now) }
	for range 100 { // heard of all the time
		l.noteFrame(now)
		if look(50 * ms) {
			t.Fatal("lost although heard of")
		}
	}
	n := 0
	for !look(25 * ms) { // silence
		n++
	}
	if silent := time.Duration(n) * 25 * ms; silent < 150*ms || silent > 275*ms {
		t.Errorf("lost after %v of silence", silent)
	}
	if look(25*ms) || look(time.Hour) {
		t.Error("lost twice")
	}
	// Our own sleep is not the peer's silence.
	l.noteFrame(now)
	for range 4 {
		if look(time.Minute) {
			t.Fatal("lost because we slept")
		}
	}
	l.noteFrame(now)
	if look(50 * ms) {
		t.Error("lost although heard of again")
	}
}

// two is a pair of links over real connections.
type two struct {
	t    *testing.T
	ca   *certs.Authority
	dir  string
	link map[string]*Link
	seen map[string]chan string
}

func identity(t *testing.T, ca *certs.Authority, dir, name string) *certs.Identity {
	t.Helper()
	id, err := ca.Issue(name, time.Hour)
	must.OK(t, err)
	at := func(s string) string { return filepath.Join(dir, s) }
	must.OK(t, id.Save(at(name+".pem"), at(name+".key")))
	got, err := certs.Load(at("ca.pem"), at(name+".pem"), at(name+".key"), name)
	must.OK(t, err)
	return got
}

// listen runs b's listener, which gives ctl connections to the link.
func listen(t *testing.T, id *certs.Identity, accept func(*tls.Conn)) *Listener {
	t.Helper()
	l, err := Listen([]string{"127.0.0.1:0"}, zerolog.Nop())
	must.OK(t, err)
	l.Handle(ClassCtl, func(ctx context.Context, c net.Conn, _ bool) {
		conn := tls.Server(c, id.Server([]string{"a"}))
		if conn.HandshakeContext(ctx) != nil {
			c.Close()
			return
		}
		accept(conn)
	})
	l.Serve()
	t.Cleanup(func() { l.Close() })
	return l
}

func newTwo(t *testing.T, change ...func(*LinkOptions)) *two {
	t.Helper()
	w := &two{t: t, dir: t.TempDir(), link: map[string]*Link{}, seen: map[string]chan string{"a": make(chan string, 4096), "b": make(chan string, 4096)}}
	var err error
	if w.ca, err = certs.NewAuthority("test", time.Hour); err != nil {
		t.Fatal(err)
	}
	must.OK(t, w.ca.Save(filepath.Join(w.dir, "ca.pem"), filepath.Join(w.dir, "ca.key")))
	ids := map[string]*certs.Identity{"a": identity(t, w.ca, w.dir, "a"), "b": identity(t, w.ca, w.dir, "b")}
	l := listen(t, ids["b"], func(c *tls.Conn) { w.link["b"].Accept(c) })
	for self, other := range map[string]string{"a": "b", "b": "a"} {
		ch := w.seen[self]
		o := LinkOptions{
			Self: self, Peer: other, Addrs: func() []string { return []string{l.Addr().String()} }, Boot: 1, Version: "v" + self, Identity: ids[self],
			Interval: 10 * time.Millisecond, Timeout: 500 * time.Millisecond, Log: zerolog.Nop(),
			Up:      func() { ch <- "up" },
			Down:    func(string) { ch <- "down" },
			Message: func(p, k string, b []byte) { ch <- p + " " + k + " " + string(b) },
		}
		for _, f := range change {
			f(&o)
		}
		w.link[self] = NewLink(o)
	}
	w.link["b"].Start()
	w.link["a"].Start()
	t.Cleanup(func() {
		w.link["a"].Close()
		w.link["b"].Close()
	})
	return w
}

// await reads what a host saw until it is want.
func (w *two) await(host, want string) {
	w.t.Helper()
	limit := time.After(30 * time.Second)
	for {
		select {
		case got := <-w.seen[host]:
			if got == want {
				return
			}
		case <-limit:
			w.t.Fatalf("%s did not see %q", host, want)
		}
	}
}

func init() { closeTimeout = 30 * time.Second }

// TestLastWords: what is sent right before the end arrives.
func TestLastWords(t *testing.T) {
	for range 10 {
		w := newTwo(t, func(o *LinkOptions) { o.Timeout = time.Minute })
		w.await("a", "up")
		w.await("b", "up")
		for i := range 50 {
			w.link["b"].Send("g", "status", i)
		}
		w.link["b"].Close()
		w.await("a", "g status 49")
	}
}

// TestSteady: while a host is heard in another way, a connection that breaks is
// made again and the host does not count as lost; once it is known to be lost,
// it does at once. An address that does not answer is passed over.
func TestSteady(t *testing.T) {
	w := newTwo(t, func(o *LinkOptions) {
		o.Steady = func() bool { return true }
		addrs := o.Addrs
		dead, err := net.Listen("tcp", "127.0.0.1:0")
		must.OK(t, err)
		dead.Close()
		o.Addrs = func() []string { return append([]string{dead.Addr().String()}, addrs()...) }
	})
	w.await("a", "up")
	w.await("b", "up")
	if local, remote := w.link["a"].Addrs(); local == nil || remote == nil {
		t.Error("no ends of the connection")
	}
	for range 3 {
		began := time.Now()
		w.link["a"].Cut("its path is dead")
		for _, n := range []string{"a", "b"} {
			for got := ""; got != "up"; {
				select {
				case got = <-w.seen[n]:
					// a busy machine may take longer
					if took := time.Since(began); got == "down" && took < SteadyTimeout {
						t.Fatalf("%s took the other node for lost %s after a cut", n, took)
					}
				case <-time.After(30 * time.Second):
					t.Fatalf("%s saw nothing after a cut", n)
				}
			}
		}
	}
	w.link["b"].Lost("all paths are silent")
	w.await("b", "down")
	w.await("b", "up") // the other side has made a new connection
}

func TestLink(t *testing.T) {
	w := newTwo(t, func(o *LinkOptions) { o.Timeout = 3 * time.Second })
	w.await("a", "up")
	w.await("b", "up")
	for i := range 1000 { // in order, both ways
		w.link["a"].Send("g", "k", i)
		w.link["b"].Send("g", "k", i)
		if i%100 == 99 {
			w.await("a", fmt.Sprint("g k ", i))
			w.await("b", fmt.Sprint("g k ", i))
		}
	}
	deadline := time.Now().Add(30 * time.Second)
	for w.link["a"].RTT() == 0 || w.link["b"].PeerVersion() != "va" {
		if time.Now().After(deadline) {
			t.Fatalf("round trip %v, version %q", w.link["a"].RTT(), w.link["b"].PeerVersion())
		}
		time.Sleep(time.Millisecond)
	}
	// The connection breaks: it is made again, and both are told.
	w.link["a"].mu.Lock()
	w.link["a"].conn.end(errors.New("test"))
	w.link["a"].mu.Unlock()
	w.await("a", "up")
	w.await("b", "up")
	// One side ends: the other notices.
	w.link["a"].Close()
	w.await("b", "down")
}

// TestHostilePeer: a peer with a good certificate that does not keep to the
// protocol loses its connection, and the link goes on with the next one.
func TestHostilePeer(t *testing.T) {
	w := newTwo(t)
	w.await("b", "up")
	w.link["a"].Close() // its place is taken by the attacker
	w.await("b", "down")
	id, err := certs.Load(filepath.Join(w.dir, "ca.pem"), filepath.Join(w.dir, "a.pem"), filepath.Join(w.dir, "a.key"), "a")
	must.OK(t, err)
	hi, err := appendFrame(nil, &frame{Hello: &hello{Host: "a", Version: "x"}})
	must.OK(t, err)
	liar, err := appendFrame(nil, &frame{Hello: &hello{Host: "z"}})
	must.OK(t, err)
	for name, data := range map[string][]byte{
		"another name": liar,
		"no hello":     []byte("\x00\x00\x00\x0c{\"beat\":{}}  "),
		"huge":         append(bytes.Clone(hi), 0xff, 0xff, 0xff, 0xff),
		"junk":         append(bytes.Clone(hi), "\x00\x00\x00\x04junk"...),
		"two hellos":   append(bytes.Clone(hi), hi...),
		"half":         hi[:len(hi)-3],
	} {
		raw, err := Dial(context.Background(), w.link["a"].o.Addrs()[0], ClassCtl, false)
		must.OK(t, err)
		c := tls.Client(raw, id.Client("b"))
		if _, err := c.Write(data); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if name == "half" {
			raw.Close()
			continue
		}
		raw.SetReadDeadline(time.Now().Add(30 * time.Second))
		if _, err := io.Copy(io.Discard, c); errors.Is(err, errTimeout(err)) {
			t.Errorf("%s: the connection stays open", name)
		}
		raw.Close()
	}
}

// errTimeout is err if it is a timeout, so that errors.Is is true of it.
func errTimeout(err error) error {
	var n net.Error
	if errors.As(err, &n) && n.Timeout() {
		return err
	}
	return io.ErrNoProgress
}

// TestListenerBounds: connections that say nothing keep nobody out, however
// many they are, and the listener ends with them open.
func TestListenerBounds(t *testing.T) {
	l, err := Listen([]string{"127.0.0.1:0"}, zerolog.Nop())
	must.OK(t, err)
	served := make(chan bool, 1)
	l.Handle(ClassState, func(_ context.Context, c net.Conn, plain bool) { c.Close(); served <- plain })
	l.Serve()
	var wg sync.WaitGroup
	for range maxStrangers + 50 { // silent ones
		c, err := net.Dial("tcp", l.Addr().String())
		must.OK(t, err)
		wg.Go(func() { io.Copy(io.Discard, c); c.Close() })
	}
	c, err := Dial(context.Background(), l.Addr().String(), ClassState, true)
	must.OK(t, err)
	defer c.Close()
	if plain := <-served; !plain {
		t.Error("the flag was lost")
	}
	must.OK(t, l.Close())
	wg.Wait() // all of them were closed
}

// TestListenerWaitsForPort: a port that another program has is used as soon as it is free.
func TestListenerWaitsForPort(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	addr := taken.Addr().String()
	l, err := Listen([]string{addr}, zerolog.Nop())
	must.OK(t, err)
	defer l.Close()
	served := make(chan struct{})
	l.Handle(ClassState, func(_ context.Context, c net.Conn, _ bool) { c.Close(); close(served) })
	l.Serve()
	if err := l.Err(); err == nil || !strings.Contains(err.Error(), addr) || l.Addr() != nil {
		t.Errorf("with a taken port: %v, %v", err, l.Addr())
	}
	taken.Close()
	for deadline := time.Now().Add(time.Minute); l.Err() != nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal(l.Err())
		}
	}
	c, err := Dial(t.Context(), addr, ClassState, true)
	must.OK(t, err)
	defer c.Close()
	<-served
}

// TestLastWordHolds: a peer that is lost while a new connection with it is greeted stays down: that
// connection has ended.
func TestLastWordHolds(t *testing.T) {
	var w *two
	made, lost, gone := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var once sync.Once
	w = newTwo(t, func(o *LinkOptions) {
		if o.Self != "a" {
			return
		}
		addrs := o.Addrs
		o.Addrs = func() []string {
			select {
			case <-lost: // the one connection has ended, and all was said of it
				once.Do(func() { close(gone) })
				return nil
			default:
				return addrs()
			}
		}
		o.Greeted = func(*tls.ConnectionState) {
			<-made
			close(lost)
			w.link["a"].Lost("no heartbeats")
		}
	})
	close(made)
	<-gone
	last := "down"
	for len(w.seen["a"]) > 0 {
		last = <-w.seen["a"]
	}
	if last != "down" {
		t.Errorf("the last word is %q", last)
	}
}

// TestSlowReaders: a host whose QEMU reads nothing for a minute, because it loads a large VM, keeps
// its connections for state and disks. On those of colod itself, a minute without a reader means
// that the host is lost.
func TestSlowReaders(t *testing.T) {
	l, err := Listen([]string{"127.0.0.1:0"}, zerolog.Nop())
	must.OK(t, err)
	defer l.Close()
	limit := func(c net.Conn) (d time.Duration) {
		t.Helper()
		raw, err := c.(*net.TCPConn).SyscallConn()
		must.OK(t, err)
		must.OK(t, raw.Control(func(fd uintptr) {
			ms, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
			must.OK(t, err)
			d = time.Duration(ms) * time.Millisecond
		}))
		return d
	}
	accepted := make(chan time.Duration)
	patient := map[Class]bool{ClassCtl: false, ClassNet: false, ClassState: true, ClassDisk: true, ClassAPI: true}
	for class := range patient {
		l.Handle(class, func(_ context.Context, c net.Conn, _ bool) { accepted <- limit(c); c.Close() })
	}
	l.Serve()
	for class, want := range patient {
		c, err := Dial(t.Context(), l.Addr().String(), class, false)
		must.OK(t, err)
		defer c.Close()
		for end, d := range map[string]time.Duration{"dialled": limit(c), "accepted": <-accepted} {
			if d == 0 || d > time.Minute != want {
				t.Errorf("%s connection for %s: it ends after %v without a reader", end, class, d)
			}
		}
	}
}

// TestTimeToChangePaths: a dead path is noticed after Timeout. Were the peer lost at that moment
// too, the loss of one path of several would cause a takeover.
func TestTimeToChangePaths(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{250 * time.Millisecond: 2 * time.Second, 2 * time.Second: 3 * time.Second, 5 * time.Second: 6 * time.Second} {
		l := Link{o: LinkOptions{Timeout: timeout, Steady: func() bool { return true }}}
		if got := l.limit(); got != want {
			t.Errorf("with a timeout of %v the peer is lost after %v, want %v", timeout, got, want)
		}
	}
}
