package etcd

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"colod/coordinator/witness"
	lab "colod/deploy/lab/etcd"
	"colod/internal/test/must"
	"colod/proxy/netnstest"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) {
	defer qmptest.Tidy()()
	netnstest.Main(m)
}

// cluster is a real etcd cluster in a namespace of the test's own. The connections to the witness
// that are opened on it must leave no goroutine behind.
type cluster struct {
	*lab.Cluster
	NS *netnstest.NS
}

// newCluster starts n members; change may alter what they are made of.
func newCluster(t *testing.T, n int, change ...func(*lab.Config)) *cluster {
	t.Helper()
	verifyLeaks(t)
	ns := netnstest.New(t, "etcd")
	cfg := lab.Config{Dir: filepath.Join(t.TempDir(), "etcd"), Members: lab.Local(ns.Name(), n)}
	for _, f := range change {
		f(&cfg)
	}
	c, err := lab.Start(within(t, time.Minute), cfg)
	must.OK(t, err)
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return &cluster{c, ns}
}

// Dial connects to an address in the cluster's namespace.
func (c *cluster) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return c.NS.Dial(ctx, "tcp", addr)
}

// Identity returns the files of a certificate that the cluster lets in.
func (c *cluster) Identity(t *testing.T, name string) lab.ClientFiles {
	t.Helper()
	f, err := c.Client(name)
	must.OK(t, err)
	return f
}

// watched are the tests that are checked at their end already.
var watched sync.Map

// verifyLeaks checks after everything that the test opens later is closed.
func verifyLeaks(t *testing.T) {
	if _, again := watched.LoadOrStore(t, true); again {
		return
	}
	before := goleak.IgnoreCurrent()
	t.Cleanup(func() { goleak.VerifyNone(t, before) })
}

// config is what a host is configured with.
func (c *cluster) config(t *testing.T) Config {
	t.Helper()
	f := c.Identity(t, "a")
	return Config{Endpoints: c.Endpoints(), TLS: TLS{CA: f.CA, Cert: f.Cert, Key: f.Key}, Dial: c.Dial}
}

// open opens a witness, until the test ends.
func (c *cluster) open(t *testing.T, change ...func(*Config)) *Witness {
	t.Helper()
	cfg := c.config(t)
	for _, f := range change {
		f(&cfg)
	}
	a, err := Open(t.Context(), cfg)
	must.OK(t, err)
	t.Cleanup(func() {
		if err := a.Close(); err != nil {
			t.Error(err)
		}
	})
	return a
}

// within is a context for one operation of a test.
func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

const longEnough = 30 * time.Second

func record(vm string, generation uint64, primary, secondary string) witness.Record {
	return witness.Record{VM: vm, Generation: generation, Primary: primary, Secondary: secondary, Reason: fmt.Sprintf("generation %d", generation)}
}

// won makes a swap that has to be won.
func won(t *testing.T, a *Witness, prev, next witness.Record) witness.Record {
	t.Helper()
	got, err := a.Swap(within(t, longEnough), prev, next)
	must.OK(t, err)
	if got != next {
		t.Fatalf("won swap returned %v, want %v", got, next)
	}
	return got
}

func holds(t *testing.T, a *Witness, want witness.Record) {
	t.Helper()
	got, err := a.Get(within(t, longEnough), want.VM)
	must.OK(t, err)
	if got != want {
		t.Fatalf("record is %v, want %v", got, want)
	}
}

// leader is the index of the member that leads.
func (c *cluster) leader(t *testing.T, a *Witness) int {
	t.Helper()
	// On a busy machine the members may be about to elect another leader.
	for deadline := time.Now().Add(longEnough); ; time.Sleep(20 * time.Millisecond) {
		for i, e := range a.endpoints {
			ctx := within(t, 5*time.Second)
			st, err := e.client.Status(ctx, c.Endpoints()[i])
			if err == nil && st.Leader == st.Header.MemberId {
				return i
			}
		}
		if time.Now().After(deadline) {
			t.Fatal("no member leads")
		}
	}
}

func openFiles(t *testing.T) int {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	must.OK(t, err)
	return len(entries)
}
