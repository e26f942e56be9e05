package driver

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/session"
	"colod/coordinator/health/audit"
	"colod/coordinator/health/timeline"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/peer/copies"
	"colod/coordinator/site/placement"
	"colod/coordinator/witness"
	"colod/internal/certs"
	"colod/internal/vmid"
	"colod/proxy"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience bounds every wait for a condition.
const patience = 30 * time.Second

// testPair is the drivers of one VM, without their hosts' daemons. Messages go straight from one
// driver to the other, and connections use the loopback device.
type testPair struct {
	*platformtest.Site
	witness witness.Witness
	// of the configuration of sides that are started; nil: none
	change func(*config.Pair)
	wrap   func(platform.Platform) platform.Platform // likewise of their platform

	// What a test has the daemons of all hosts decide.
	isInDoubt       atomic.Bool
	fencingRefusal  error
	unknownSettings atomic.Pointer[string]

	mu    sync.Mutex
	sides map[string]*testSide
	boots uint64
}

// testSide is one driver and the network that it sees.
type testSide struct {
	*Driver
	pair *testPair
	name string
	id   *certs.Identity
	plat *platformtest.Platform
	log  platformtest.Log
	work sync.WaitGroup // on connections that the others have made

	pacer copies.Pacer
	queue copies.Queue
	bulk  atomic.Int32    // connections that were admitted as bulk traffic
	facts []timeline.Fact // guarded by pair.mu

	broken bool // by the test: it does not come to rest
	ended  bool
}

func newTestPair(t *testing.T) *testPair {
	t.Helper()
	p := &testPair{Site: platformtest.NewSite(t), sides: map[string]*testSide{}}
	arb, err := witness.OpenFile(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { arb.Close() })
	p.witness = arb
	return p
}

// start makes the driver of a host, which meets those that are there.
func (p *testPair) start(name string) *testSide {
	p.T.Helper()
	cfg := p.Config(name)
	id, err := certs.Load(cfg.TLS.CA, cfg.TLS.Cert, cfg.TLS.Key, name)
	if err != nil {
		p.T.Fatal(err)
	}
	if p.change != nil {
		p.change(&cfg.Pairs[0])
	}
	p.boots++
	s := &testSide{pair: p, name: name, id: id, plat: platformtest.NewPlatform(cfg, p.Hosts)}
	s.pacer.Limit = func() int64 { return 0 }
	s.queue.Link, s.queue.Width = &s.pacer, 2
	var plat platform.Platform = s.plat
	if p.wrap != nil {
		plat = p.wrap(plat)
	}
	made := make(chan struct{})
	s.Driver, err = New(Options{
		VMConfig: &cfg.Pairs[0], HostConfig: cfg, Platform: plat, Witness: p.witness, Identity: id, Network: s, Boot: p.boots,
		Log: zerolog.New(&s.log), Publish: func(api.Event, bool) {},
		Audit:      audit.Open(filepath.Join(cfg.StateDir, "audit.log"), name, zerolog.Nop()),
		VMIdentity: func() *vmid.VMIdentity { return nil }, IsNightly: func() bool { return false },
		StartVM: func(ctx context.Context) error {
			<-made
			return s.Ask(ctx, pair.Ask{Op: pair.OpStart, Wished: true})
		},
	})
	close(made)
	if err != nil {
		p.T.Fatal(err)
	}
	p.T.Cleanup(func() { s.end(p.T) })
	p.mu.Lock()
	others := make([]*testSide, 0, len(p.sides))
	for _, o := range p.sides {
		others = append(others, o)
	}
	p.sides[name] = s
	p.mu.Unlock()
	for _, o := range others {
		o.Peers.Up(name)
		s.Peers.Up(o.name)
	}
	return s
}

// restart ends the driver, and makes the next driver of its host. QEMU keeps running.
func (s *testSide) restart() *testSide {
	s.pair.T.Helper()
	s.end(s.pair.T)
	s.pair.mu.Lock()
	delete(s.pair.sides, s.name)
	for _, o := range s.pair.sides {
		o.Peers.Down(s.name, "it is started again")
	}
	s.pair.mu.Unlock()
	return s.pair.start(s.name)
}

func (s *testSide) end(t testing.TB) {
	if s.ended {
		return
	}
	s.ended = true
	if !s.broken {
		if s.Rest(false); strings.Contains(s.log.String(), "did not come to rest") {
			t.Errorf("the driver of %s does not come to rest", s.name)
		}
	}
	if err := s.Close(false); err != nil {
		t.Errorf("the driver of %s: %v", s.name, err)
	}
	s.work.Wait()
}

// await waits until the VM's status fulfils the condition.
func (s *testSide) await(what string, cond func(api.PairStatus) bool) api.PairStatus {
	s.pair.T.Helper()
	deadline := time.Now().Add(patience)
	for {
		st, _ := s.Status()
		if cond(st) {
			return st
		}
		if time.Now().After(deadline) {
			s.pair.T.Fatalf("node %s: %s did not come; last: %+v\nlog:\n%s", s.name, what, st, s.log.String())
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func (s *testSide) awaitState(state, role string) api.PairStatus {
	s.pair.T.Helper()
	return s.await(state+" as "+role, func(st api.PairStatus) bool { return st.State == state && st.Role == role })
}

// protected starts a and b, and waits until b protects the VM of a.
func (p *testPair) protected() (a, b *testSide) {
	p.T.Helper()
	a, b = p.start("a"), p.start("b")
	a.awaitState("protected", "speaker")
	b.awaitState("protected", "secondary")
	return a, b
}

func (s *testSide) other(name string) *testSide {
	s.pair.mu.Lock()
	defer s.pair.mu.Unlock()
	return s.pair.sides[name]
}

func (s *testSide) Send(to, _, kind string, body any) {
	o := s.other(to)
	b, err := json.Marshal(body)
	if err != nil {
		s.pair.T.Error(err)
	} else if o != nil {
		o.Message(s.name, kind, b)
	}
}

func (s *testSide) Dial(ctx context.Context, to string, class peer.Class, plain bool) (net.Conn, error) {
	o := s.other(to)
	if o == nil {
		return nil, fmt.Errorf("there is no host %s", to)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer l.Close()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", l.Addr().String())
	if err != nil {
		return nil, err
	}
	far, err := l.Accept()
	if err != nil {
		conn.Close()
		return nil, err
	}
	o.work.Go(func() {
		if err := o.accept(far, s.name, class, plain); err != nil {
			far.Close()
		}
	})
	return conn, nil
}

// accept handles a connection from another side as a host's daemon does.
func (s *testSide) accept(raw net.Conn, from string, class peer.Class, plain bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	conf := s.id.Server([]string{from})
	if class == peer.ClassNet {
		var number uint64
		link, err := s.plat.Link(ctx, raw, conf, true, proxy.Hello{}, func(h proxy.Hello) error {
			number = h.Session
			return s.Sessions.ExpectLink(h)
		})
		if err != nil {
			return err
		}
		return s.AcceptLink(link, raw, number)
	}
	in := &session.Stream{Conn: raw, Raw: raw, From: from, Plain: plain}
	if !plain {
		in.Conn = tls.Server(raw, conf)
	}
	var err error
	if in.Greeting, err = session.ReadGreeting(in.Conn); err != nil {
		return err
	}
	if class == peer.ClassDisk {
		return s.Sessions.AcceptDisk(context.Background(), in)
	}
	return s.Sessions.AcceptState(context.Background(), in)
}

// API is that of a host that serves no file.
func (s *testSide) API(string) http.RoundTripper { return http.NewFileTransport(http.Dir(os.DevNull)) }

func (s *testSide) Candidates(ready []string, _ bool) (all []placement.Facts) {
	for _, name := range ready {
		all = append(all, placement.Facts{Name: name, MemTotal: math.MaxUint64, MemFree: math.MaxUint64})
	}
	return all
}

func (s *testSide) FindHostWithoutAgentPort([]string) string { return "" }

func (s *testSide) Own() placement.Facts {
	return placement.Facts{Name: s.name, MemTotal: math.MaxUint64, MemFree: math.MaxUint64 / 2}
}

func (s *testSide) IfUp(string, func()) {}

func (s *testSide) MemoryIsShort(string) bool          { return false }
func (s *testSide) ForgetVM(string)                    {}
func (s *testSide) IsInDoubt(string) bool              { return s.pair.isInDoubt.Load() }
func (s *testSide) HasLeft(host string) bool           { return s.other(host) == nil }
func (s *testSide) FindLastHeartbeat(string) time.Time { return time.Time{} }

func (s *testSide) PassFencing(_ string, _ []string, run func() error) error {
	if s.pair.fencingRefusal != nil {
		return s.pair.fencingRefusal
	}
	return run()
}

func (s *testSide) ExplainUnknownSettings(context.Context, *config.Pair, bool) string {
	if why := s.pair.unknownSettings.Load(); why != nil {
		return *why
	}
	return ""
}

// ExplainStartOrder lets the VM start, because the host has no other VM.
func (s *testSide) ExplainStartOrder(*config.Pair) string { return "" }

func (s *testSide) JoinCopies(r copies.Request) *copies.Ticket { return s.queue.Join(r) }

func (s *testSide) AdmitBulk(c net.Conn) (release func()) {
	s.bulk.Add(1)
	return s.pacer.Admit(c)
}

func (s *testSide) Record(_ time.Time, f timeline.Fact) {
	s.pair.mu.Lock()
	defer s.pair.mu.Unlock()
	s.facts = append(s.facts, f)
}
