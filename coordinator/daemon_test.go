package coordinator

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/host/preflight"
	"colod/coordinator/pair"
	"colod/coordinator/roster"
	"colod/coordinator/site"
	"colod/coordinator/witness"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/netfilter"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) {
	defer qmptest.Tidy()()
	lookEvery, roster.SettleWait = time.Second, 3*time.Second
	roster.BridgeWait = 0
	// Most tests wait, but under the race detector they fill the processors. The command line
	// overrides it.
	if info, ok := debug.ReadBuildInfo(); ok && !slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		_ = flag.Set("test.parallel", fmt.Sprint(min(3*runtime.NumCPU(), 16)))
	}
	preflight.CheckBridge = func(name string) error { // the platform of the tests needs none
		if strings.HasPrefix(name, "br") {
			return nil
		}
		return netfilter.CheckBridge(name)
	}
	hasBridge := site.HasBridge
	site.HasBridge = func(name string) bool { return name == "brnew" || hasBridge(name) }
	goleak.VerifyTestMain(m)
}

// testPair is the hosts of a site.
type testPair struct {
	*platformtest.Site
	hosts    map[string]*testHost
	bare     bool           // hosts can crash
	hostEnds atomic.Bool    // a daemon that is stopped sees its whole host shut down
	witness  roster.Witness // nil: the configured one
}

type testHost struct {
	name   string
	cfg    *config.Config
	plat   *platformtest.Platform
	log    *platformtest.Log
	notes  *platformtest.Log // for the service manager
	client *api.Client
	cancel context.CancelFunc
	done   chan error

	daemon  *Daemon
	crashed atomic.Bool
	stuck   atomic.Pointer[stuckWord]
	lacks   string // a feature that the host does not announce
}

// stuckWord is a word for the service manager that does not come to its end.
type stuckWord struct {
	about      string
	begun, end chan struct{}
	once       sync.Once
}

// notify is the service manager.
func (n *testHost) notify(s string) {
	n.notes.Write([]byte(s + "\n"))
	if w := n.stuck.Load(); w != nil && strings.HasPrefix(s, w.about) {
		w.once.Do(func() { close(w.begun) })
		<-w.end
	}
}

// stick blocks the loop of a VM's driver at the next change of state. begun is closed when the loop
// is blocked.
func (n *testHost) stick(vm string) (begun <-chan struct{}, goOn func()) {
	w := &stuckWord{about: "STATUS=VM " + vm + " ", begun: make(chan struct{}), end: make(chan struct{})}
	n.stuck.Store(w)
	return w.begun, sync.OnceFunc(func() { n.stuck.Store(nil); close(w.end) })
}

func newTestPair(t *testing.T) *testPair {
	t.Helper()
	p := &testPair{Site: platformtest.NewSite(t), hosts: map[string]*testHost{}}
	t.Cleanup(func() {
		for _, n := range p.hosts {
			n.stop(t)
		}
	})
	return p
}

// newProtectedPair starts the hosts a and b, which protect the VM that runs on a.
func newProtectedPair(t *testing.T) *testPair {
	t.Helper()
	p := newTestPair(t)
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	return p
}

// start runs a host's daemon. The fake QEMUs of its earlier run are kept.
func (p *testPair) start(name string) *testHost {
	p.T.Helper()
	n := p.prepare(name)
	p.launch(n)
	return n
}

// prepare makes what a host's daemon needs, and launch runs that daemon.
func (p *testPair) prepare(name string) *testHost {
	p.T.Helper()
	cfg := p.Config(name)
	n := &testHost{name: name, cfg: cfg, log: &platformtest.Log{}, notes: &platformtest.Log{}, client: api.NewClient(cfg.API.Socket), done: make(chan error, 1)}
	n.plat = platformtest.NewPlatform(cfg, p.Hosts)
	return n
}

func (p *testPair) launch(n *testHost) {
	p.T.Helper()
	daemon, err := NewDaemon(Options{
		Config: n.cfg, Version: "test", Platform: n.plat, Log: zerolog.New(n.log).With().Timestamp().Logger(), Witness: p.witness,
		Notify:   n.notify,
		HostEnds: func(context.Context) bool { return p.hostEnds.Load() },
	})
	must.OK(p.T, err)
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.daemon = cancel, daemon
	daemon.features = slices.DeleteFunc(daemon.features, func(f string) bool { return f == n.lacks })
	if !p.bare {
		go func() { n.done <- daemon.Run(ctx) }()
	} else {
		go func() {
			err := daemon.open()
			<-ctx.Done()
			if !n.crashed.Load() {
				daemon.restDrivers(false)
			}
			n.done <- errors.Join(err, daemon.close())
		}()
	}
	p.hosts[n.name] = n
}

func (n *testHost) stop(t testing.TB) {
	t.Helper()
	n.cancel()
	if err := <-n.done; err != nil {
		t.Errorf("node %s: %v", n.name, err)
	}
	n.done <- nil
}

// crash ends a daemon as the loss of its host would: without a message, and together with its QEMU.
func (p *testPair) crash(name string) {
	p.T.Helper()
	n := p.hosts[name]
	n.crashed.Store(true)
	qemu := p.QEMU(name)
	// else the end of its streams may still make it claim
	if p.witness == nil && n.cfg.Arbiter.Etcd != nil {
		must.OK(p.T, n.daemon.arb.Close())
	}
	n.stop(p.T)
	if qemu != nil {
		qemu.Die("host lost")
	}
}

// patience bounds every wait for a condition.
const patience = 30 * time.Second

// await waits until the VM's status on a host fulfils the condition.
func (p *testPair) await(name, what string, cond func(api.PairStatus) bool) api.PairStatus {
	p.T.Helper()
	n := p.hosts[name]
	began := time.Now()
	var last string
	for time.Since(began) < patience {
		st, err := n.client.Status(context.Background())
		if err == nil && len(st.Pairs) == 1 {
			if cond(st.Pairs[0]) {
				return st.Pairs[0]
			}
			last = fmt.Sprintf("%+v", st.Pairs[0])
		} else if err != nil {
			last = err.Error()
		}
		// asking is most of what a test costs
		time.Sleep(min(5*time.Millisecond+time.Since(began)/10, 50*time.Millisecond))
	}
	p.T.Fatalf("node %s: %s did not come; last: %s\nlog:\n%s", name, what, last, n.log)
	return api.PairStatus{}
}

func (p *testPair) awaitState(name, state, role string) api.PairStatus {
	p.T.Helper()
	return p.await(name, state+" as "+role, func(s api.PairStatus) bool { return s.State == state && s.Role == role })
}

func (p *testPair) protected(primary, secondary string) {
	p.T.Helper()
	p.awaitState(primary, "protected", "speaker")
	p.awaitState(secondary, "protected", "secondary")
}

// awaitEnd waits until the host's QEMU has ended. The state changes before that.
func (p *testPair) awaitEnd(host string) {
	p.T.Helper()
	for v, start := p.QEMU(host), time.Now(); v.Lives(); time.Sleep(5 * time.Millisecond) {
		if time.Since(start) > patience {
			p.T.Fatalf("the VM of node %s lives on", host)
		}
	}
}

func (n *testHost) role() string { return n.plat.DataPath().Stats().Role }

func TestProtectAndTakeOver(t *testing.T) {
	t.Parallel()
	for _, encryption := range []string{"tls", "plain"} {
		t.Run(encryption, func(t *testing.T) {
			p := newTestPair(t)
			p.EntryYAML = "    state: {encryption: " + encryption + "}\n"
			p.start("a")
			p.start("b")
			p.protected("a", "b")
			if got := p.hosts["a"].role() + " " + p.hosts["b"].role(); got != "primary secondary" {
				t.Fatalf("data paths are %s", got)
			}
			first := p.QEMU("b")
			p.QEMU("a").Die("signal: killed")
			p.protected("b", "a")
			if p.QEMU("b") != first {
				t.Error("the guest was started anew")
			}
			st := p.await("b", "speaker b", func(s api.PairStatus) bool { return s.Speaker == "b" && s.Standby == "a" })
			if st.Generation != 4 || st.Checkpoints.Reasons["arming"] != 1 {
				t.Errorf("status %+v", st)
			}
			// And back, then the loss of the secondary.
			p.QEMU("b").Die("signal: killed")
			p.protected("a", "b")
			keep := p.QEMU("a")
			p.QEMU("b").Die("signal: killed")
			p.await("a", "generation 8", func(s api.PairStatus) bool { return s.Generation == 8 && s.State == "protected" })
			if p.QEMU("a") != keep {
				t.Error("the speaker's guest was started anew")
			}
		})
	}
}

func TestOperations(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	ask := func(host string, op pair.Op) (*api.PairStatus, error) {
		return p.hosts[host].client.Ask(ctx, "g", op, -1)
	}
	must := func(host string, op pair.Op) *api.PairStatus {
		t.Helper()
		st, err := ask(host, op)
		if err != nil {
			t.Fatalf("%s at %s: %v", op, host, err)
		}
		return st
	}
	if st := must("a", pair.OpCheckpoint); st.Checkpoints.Reasons["manual"] != 1 || st.Checkpoints.PauseMS.Max <= 0 {
		t.Errorf("after a checkpoint: %+v", st.Checkpoints)
	}
	if st := must("a", pair.OpProtect); st.State != "protected" {
		t.Errorf("protect of a protected pair: %+v", st)
	}
	p.await("b", "the end of the checkpoint", func(s api.PairStatus) bool { return s.State == "protected" })
	must("b", pair.OpFailover)
	p.protected("b", "a")
	must("a", pair.OpStop) // asked at the secondary
	p.awaitState("a", "stopped", "none")
	p.awaitState("b", "stopped", "none")
	p.awaitEnd("a")
	p.awaitEnd("b")
	if _, err := ask("a", pair.OpCheckpoint); err == nil || !strings.Contains(err.Error(), "stopped") {
		t.Errorf("checkpoint of a stopped pair: %v", err)
	}
	must("a", pair.OpStart)
	p.protected("a", "b")
	if _, err := p.hosts["a"].client.Ask(ctx, "h", pair.OpStop, 0); err == nil || !strings.Contains(err.Error(), `no VM "h"`) {
		t.Errorf("unknown pair: %v", err)
	}

	// The events tell the whole story, with reasons.
	var states []string
	enough := errors.New("enough")
	err := p.hosts["a"].client.Events(ctx, func(e api.Event) error {
		if e.Reason == "" {
			t.Errorf("no reason: %+v", e)
		}
		states = append(states, e.State)
		if len(states) > 12 && e.State == "protected" && e.Role == "speaker" {
			return enough
		}
		return nil
	})
	if !errors.Is(err, enough) {
		t.Errorf("events: %v, %v", states, err)
	}
}

func TestPlannedEndIsNoFailover(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	p.QEMU("a").PowerOff()
	st := p.awaitState("b", "stopped", "none")
	p.awaitState("a", "stopped", "none")
	if !strings.Contains(st.Reason, "guest-shutdown") {
		t.Errorf("b: %+v", st)
	}
	p.awaitEnd("b")
}

// TestRestart: colod ends and begins again, the VM goes on.
func TestRestart(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	qemu := p.QEMU("a")
	p.hosts["a"].stop(t)
	if !qemu.Lives() {
		t.Fatal("the guest ended with colod")
	}
	if notes := p.hosts["a"].notes.String(); !strings.Contains(notes, "READY=1\n") || !strings.Contains(notes, "STATUS=VM g is protected: protected by host b\n") ||
		strings.Index(notes, "STOPPING=1") < strings.Index(notes, "READY=1") {
		t.Errorf("the service manager was told:\n%s", notes)
	}
	if got := p.hosts["a"].plat.PathCalls(); fmt.Sprint(got) != "[pass detach]" {
		t.Errorf("path: %v", got)
	}
	p.start("a")
	p.protected("a", "b")
	if p.QEMU("a") != qemu {
		t.Error("the guest was started anew")
	}
	// The secondary's.
	p.hosts["b"].stop(t)
	if got := p.hosts["b"].plat.PathCalls(); fmt.Sprint(got) != "[remove]" {
		t.Errorf("path: %v", got)
	}
	p.awaitState("a", "solo", "speaker")
	p.start("b")
	p.protected("a", "b")
	if p.QEMU("a") != qemu {
		t.Error("the guest was started anew")
	}
}

func TestHungVMIsHandedOver(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.EntryYAML = "    checkpoint: {timeout: 3s, retrigger: 500ms}\n"
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	v := p.QEMU("a")
	v.Hang()
	// its outcome does not matter
	go p.hosts["a"].client.Ask(context.Background(), "g", pair.OpCheckpoint, -1)
	p.protected("b", "a")
	if v.Lives() {
		t.Error("the hung VM was not ended")
	}
}

func TestMissingQEMU(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	n := p.start("a")
	n.plat.FailLaunches(errors.New(`find QEMU: exec: "qemu-nowhere": executable file not found in $PATH`))
	p.await("a", "a reason that names QEMU", func(s api.PairStatus) bool {
		return s.State == "promoting" && strings.Contains(s.Reason, "cannot be started") && strings.Contains(s.Reason, "qemu-nowhere") ||
			s.State == "solo" // it was quicker than the test
	})
	n.plat.FailLaunches(nil)
	p.awaitState("a", "solo", "speaker") // tried again by itself
}

func TestTornRecord(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	dir := filepath.Join(p.Dir, "arbiter")
	must.OK(t, os.MkdirAll(dir, 0o700))
	file := filepath.Join(dir, "g.record")
	must.OK(t, os.WriteFile(file, []byte("colod-record-1\n{\"pair\":\"g\",\"gener"), 0o600))
	n := p.start("a")
	deadline := time.Now().Add(patience)
	for !strings.Contains(n.log.String(), "is truncated") {
		if time.Now().After(deadline) {
			t.Fatalf("no word about the torn record:\n%s", n.log)
		}
		time.Sleep(5 * time.Millisecond)
	}
	p.await("a", "idle", func(s api.PairStatus) bool { return s.State == "idle" && s.VM == nil })
	must.OK(t, os.Remove(file))
	p.awaitState("a", "solo", "speaker")
}

func TestWrongCertificates(t *testing.T) {
	t.Parallel()
	// A host that has another host's certificate does not start.
	p := newTestPair(t)
	p.WriteCerts("a", "z", p.CA)
	cfg := p.Config("a")
	daemon, err := NewDaemon(Options{Config: cfg, Platform: platformtest.NewPlatform(cfg, p.Hosts), Log: zerolog.Nop()})
	must.OK(t, err)
	if err := daemon.Run(context.Background()); err == nil || !strings.Contains(err.Error(), `not for host "a"`) {
		t.Errorf("start with the certificate of z: %v", err)
	}

	// A host with a certificate from another authority is refused, and the VM stays unprotected.
	p.WriteCerts("a", "a", p.CA)
	foreign, err := certs.NewAuthority("foreign", time.Hour)
	must.OK(t, err)
	p.WriteCerts("b", "b", foreign)
	a := p.start("a")
	p.start("b")
	p.awaitState("a", "solo", "speaker")
	deadline := time.Now().Add(patience)
	for !strings.Contains(a.log.String(), "certificate") {
		if time.Now().After(deadline) {
			t.Fatalf("a says nothing about the certificate:\n%s", a.log)
		}
		time.Sleep(5 * time.Millisecond)
	}
	// Both hosts show the cause in the status, not only in the log.
	p.await("a", "the cause", func(s api.PairStatus) bool {
		return s.State == "solo" && !s.Peer.Up && strings.Contains(s.Peer.Error, "both need the same tls.ca")
	})
	p.await("b", "the cause", func(s api.PairStatus) bool { return !s.Peer.Up && strings.Contains(s.Peer.Error, "certificate") })
}

func TestSecondDaemonIsRefused(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.start("a")
	p.awaitState("a", "solo", "speaker")
	cfg := p.Config("a")
	daemon, err := NewDaemon(Options{Config: cfg, Platform: platformtest.NewPlatform(cfg, p.Hosts), Log: zerolog.Nop()})
	must.OK(t, err)
	if err := daemon.Run(context.Background()); err == nil || !strings.Contains(err.Error(), "another colod is running") {
		t.Errorf("second daemon: %v", err)
	}
	p.awaitState("a", "solo", "speaker") // undisturbed
}

// TestStrangers: the service continues, whatever connects to the host's port.
func TestStrangers(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	a := p.start("a")
	p.start("b")
	p.protected("a", "b")
	preamble := func(class, flags byte) string {
		return "COLOD\x01" + string([]byte{class, flags}) + strings.Repeat("\x00", 8)
	}
	for _, text := range []string{
		"", "GET / HTTP/1.1\r\n\r\n", "COLO", "COLOD\x09\x01" + strings.Repeat("\x00", 9), "COLOD\x01\x63" + strings.Repeat("\x00", 9),
		preamble(1, 0), preamble(1, 1) + "xx", preamble(1, 0) + "\x16\x03\x01\x02\x00\x01", preamble(2, 0) + strings.Repeat("A", 100),
		preamble(3, 1) + "\x00\x00", preamble(3, 1) + "\x01\x01gs" + strings.Repeat("T", 32), preamble(3, 0) + "junk", preamble(4, 0),
	} {
		c, err := net.Dial("tcp", p.Addr["a"])
		must.OK(t, err)
		if _, err := c.Write([]byte(text)); err != nil {
			t.Logf("write %q: %v", text, err)
		}
		c.Close()
	}
	deadline := time.Now().Add(patience)
	for strings.Count(a.log.String(), "connection refused") < 10 {
		if time.Now().After(deadline) {
			t.Fatalf("not all were refused with a word:\n%s", a.log)
		}
		time.Sleep(5 * time.Millisecond)
	}
	p.protected("a", "b")
	if st := p.await("a", "status", func(api.PairStatus) bool { return true }); st.Generation != 2 {
		t.Errorf("strangers changed the pair: %+v", st)
	}
}

// awayWitness can be made unreachable.
type awayWitness struct {
	*witness.File
	away atomic.Bool
}

func (c *awayWitness) Get(ctx context.Context, name string) (witness.Record, error) {
	if c.away.Load() {
		return witness.Record{}, errors.New("no route to the arbiter")
	}
	return c.File.Get(ctx, name)
}

func (c *awayWitness) Swap(ctx context.Context, prev, next witness.Record) (witness.Record, error) {
	if c.away.Load() {
		return witness.Record{}, witness.ErrUnknown
	}
	return c.File.Swap(ctx, prev, next)
}

func (c *awayWitness) ReadSite(ctx context.Context) ([]byte, error) {
	if c.away.Load() {
		return nil, errors.New("no route to the arbiter")
	}
	return c.File.ReadSite(ctx)
}

func (c *awayWitness) SwapSite(ctx context.Context, prev, next []byte) ([]byte, error) {
	if c.away.Load() {
		return nil, witness.ErrUnknown
	}
	return c.File.SwapSite(ctx, prev, next)
}

func (c *awayWitness) ExchangeSigns(ctx context.Context, from, to string, sign []byte) ([]byte, error) {
	if c.away.Load() {
		return nil, errors.New("no route to the arbiter")
	}
	return c.File.ExchangeSigns(ctx, from, to, sign)
}

// TestWitnessAway: a host that has lost the other host blocks the VM's output until it has won the
// ownership record.
func TestWitnessAway(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	file, err := witness.OpenFile(filepath.Join(p.Dir, "arbiter"))
	must.OK(t, err)
	arb := &awayWitness{File: file}
	p.witness = arb
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	arb.away.Store(true)
	p.QEMU("a").Die("signal: killed")
	p.awaitState("b", "claiming", "secondary")
	time.Sleep(100 * time.Millisecond) // it has had time for a mistake
	if role := p.hosts["b"].role(); role != "secondary" {
		t.Errorf("data path of b is %s without the record", role)
	}
	arb.away.Store(false)
	p.protected("b", "a")
}
