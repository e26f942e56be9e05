package etcd

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/coordinator/witness"
	lab "colod/deploy/lab/etcd"
	"colod/internal/certs"
	"colod/internal/test/must"
)

// clusters are two that a list of endpoints mixes: right has the ports 2379 and 2389, wrong 3379.
type clusters struct {
	right, wrong *cluster
}

// twoClusters starts them. With sameNumber etcd gives both the same number, as it does to clusters
// with default settings.
func twoClusters(t *testing.T, members int, sameNumber bool) *clusters {
	t.Helper()
	ca, err := certs.NewAuthority("both", 0)
	must.OK(t, err)
	return &clusters{
		right: newCluster(t, members, func(cfg *lab.Config) { cfg.Authority = ca }),
		wrong: newCluster(t, 1, func(cfg *lab.Config) {
			cfg.Authority = ca
			if cfg.Members[0].ClientPort = 3379; !sameNumber {
				cfg.Members[0].PeerPort = 3380
			}
		}),
	}
}

// host is one host of a test, with the endpoints of etcd that it reaches.
type host struct {
	mu    sync.Mutex
	cut   map[string]bool // ports
	conns map[string][]net.Conn
}

func (n *host) reach(ports ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut = map[string]bool{"2379": true, "2389": true, "3379": true}
	for _, p := range ports {
		delete(n.cut, p)
	}
	for p := range n.cut {
		for _, c := range n.conns[p] {
			c.Close()
		}
		delete(n.conns, p)
	}
}

// dial connects to an endpoint, if the host reaches it.
func (n *host) dial(ctx context.Context, addr string, dial func(ctx context.Context, network, addr string) (net.Conn, error)) (net.Conn, error) {
	_, port, _ := net.SplitHostPort(addr)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cut[port] {
		return nil, errors.New("connection refused")
	}
	c, err := dial(ctx, "tcp", addr)
	if err == nil {
		if n.conns == nil {
			n.conns = map[string][]net.Conn{}
		}
		n.conns[port] = append(n.conns[port], c)
	}
	return c, err
}

// open opens the witness of a host whose configuration names the endpoints, in this order.
func (c *clusters) open(t *testing.T, n *host, kept string, endpoints ...string) *Witness {
	t.Helper()
	return c.right.open(t, func(cfg *Config) {
		cfg.Endpoints, cfg.Kept = endpoints, witness.Kept(kept)
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if strings.HasSuffix(addr, ":3379") {
				return n.dial(ctx, addr, c.wrong.NS.Dial)
			}
			return n.dial(ctx, addr, c.right.NS.Dial)
		}
	})
}

func claim(a *Witness, host string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := a.Swap(ctx, witness.Record{}, record("p", 1, host, ""))
		if errors.Is(err, witness.ErrLost) || errors.Is(err, witness.ErrUnknown) {
			return errors.New("decided by a cluster that is not the arbiter")
		}
		return err
	}
}

// TestTwoClustersNeverDecide: two hosts whose list mixes two clusters cannot both win a record,
// whatever each of them reaches.
func TestTwoClustersNeverDecide(t *testing.T) {
	for name, sameNumber := range map[string]bool{"default settings": true, "other settings": false} {
		t.Run(name, func(t *testing.T) {
			c := twoClusters(t, 1, sameNumber)
			list := []string{c.right.Endpoints()[0], c.wrong.Endpoints()[0]}
			var na, nb host
			na.reach("2379")
			nb.reach("3379")
			a, b := c.open(t, &na, "", list...), c.open(t, &nb, "", list...)
			const few = "more than half"
			refusedWith(t, "a reaches one cluster", claim(a, "a"), few)
			refusedWith(t, "b reaches the other", claim(b, "b"), few)
			na.reach("2379", "3379")
			nb.reach("2379", "3379")
			refusedWith(t, "a reaches both", claim(a, "a"), "name only members of one cluster")
			refusedWith(t, "b reaches both", claim(b, "b"), "name only members of one cluster")
			for _, x := range []*cluster{c.right, c.wrong} {
				if r, err := x.open(t, func(cfg *Config) {
					cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return x.NS.Dial(ctx, "tcp", addr) }
				}).Get(within(t, longEnough), "p"); err != nil || r.Exists() {
					t.Errorf("a cluster was written: %v, %v", r, err)
				}
			}
		})
	}
}

// TestMajorityOfEndpointsDecides: with two of three endpoints right, all hosts settle on the right
// cluster, and stay with it over restarts; the third is named.
func TestMajorityOfEndpointsDecides(t *testing.T) {
	c := twoClusters(t, 2, false)
	wrong := c.wrong.Endpoints()[0]
	list := append([]string{wrong}, c.right.Endpoints()...)
	kept := filepath.Join(t.TempDir(), "arbiter")
	var n host
	n.reach("3379")
	a := c.open(t, &n, kept, list...)
	refusedWith(t, "only the wrong one is reached", claim(a, "a"), "more than half")
	n.reach("3379", "2389") // one of the right ones, which knows the other
	won(t, a, witness.Record{}, record("p", 1, "a", ""))
	// Until the connections to all have been made some endpoints may be said to be silent.
	for end := time.Now().Add(longEnough); ; time.Sleep(20 * time.Millisecond) {
		n.reach("3379", "2389", "2379")
		err := a.checkParts(within(t, longEnough))
		if err != nil && strings.Contains(err.Error(), wrong) && strings.Contains(err.Error(), "another cluster") && !strings.Contains(err.Error(), list[1]) && !strings.Contains(err.Error(), list[2]) {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("check: %v", err)
		}
	}
	// this colod, the next, and the next with another configuration
	for _, x := range []*Witness{a, c.open(t, &n, kept, list...), c.open(t, &n, kept, wrong)} {
		n.reach("3379")
		refusedWith(t, "read at the wrong one", func(ctx context.Context) error { _, err := x.Get(ctx, "p"); return err }, "remove "+kept)
		refusedWith(t, "swap at the wrong one", func(ctx context.Context) error {
			_, err := x.Swap(ctx, record("p", 1, "a", ""), record("p", 2, "a", "b"))
			if errors.Is(err, witness.ErrLost) {
				return errors.New("the other cluster has decided")
			}
			return err
		}, "remove "+kept)
		refusedWith(t, "ready", ready(x, "p"), "not the etcd cluster that this host has used")
	}
	n.reach("2379", "2389", "3379")
	// one endpoint of the right cluster is enough by now
	holds(t, c.open(t, &n, kept, list...), record("p", 1, "a", ""))
}

// TestClusterOfABackup: a cluster that was made from a backup holds the same records and token, and
// is another witness all the same while the first one lives. The way to it is to remove the file
// that keeps the identity.
func TestClusterOfABackup(t *testing.T) {
	c := twoClusters(t, 1, false)
	kept := filepath.Join(t.TempDir(), "arbiter")
	var n host
	n.reach("2379", "3379")
	a := c.open(t, &n, kept, c.right.Endpoints()...)
	r := won(t, a, witness.Record{}, record("p", 1, "a", "b"))
	copyOf := c.open(t, &n, "", c.wrong.Endpoints()...)
	for _, key := range []string{a.identityKey(), a.recordKey("p")} {
		res, err := a.endpoints[0].kv.Get(within(t, longEnough), key)
		must.OK(t, err)
		if _, err := copyOf.endpoints[0].kv.Put(within(t, longEnough), key, string(res.Kvs[0].Value)); err != nil {
			t.Fatal(err)
		}
	}
	moved := c.open(t, &n, kept, c.wrong.Endpoints()...)
	refusedWith(t, "at the copy", func(ctx context.Context) error { _, err := moved.Get(ctx, "p"); return err }, "remove "+kept)
	holds(t, c.open(t, &n, kept+"2", c.wrong.Endpoints()...), r) // as with the file removed
}

// TestEmptiedCluster: a cluster that was emptied is another one.
func TestEmptiedCluster(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	won(t, a, witness.Record{}, record("p", 1, "a", ""))
	if _, err := a.endpoints[0].kv.Delete(within(t, longEnough), a.identityKey()); err != nil {
		t.Fatal(err)
	}
	refusedWith(t, "swap", func(ctx context.Context) error {
		_, err := a.Swap(ctx, record("p", 1, "a", ""), record("p", 2, "a", "b"))
		return err
	}, "emptied")
}
