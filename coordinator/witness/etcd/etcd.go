// Package etcd is the witness for several hosts. It keeps the VMs' ownership records in an etcd
// cluster, and also the registry, the site's description and the hosts' signs of life.
//
// One key holds one VM's record. The key changes only by one transaction that compares its revision
// and value with what the caller has seen. etcd orders all transactions, so of two contenders
// exactly one wins. No lease, lock or clock is involved (package clientv3/concurrency is not used).
// The winner stays the primary until a host wins the next generation, however long either host is
// paused.
//
// Each swap carries a token of its own. That makes it repeatable: the same swap may be sent to
// several endpoints and sent again after silence, because it can be applied only once, and whoever
// reads the record later sees by the token whose swap that was. A swap whose answer is lost is
// therefore decided by sending it again; only when nobody answers until the context's deadline is
// its outcome unknown (witness.ErrUnknown).
//
// Requests go to the endpoint that answered last, and after a short silence to the others as well,
// so a dead, frozen or unreachable member costs a fraction of a second. All reads are linearizable.
package etcd

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"colod/coordinator/witness"
	"colod/coordinator/witness/registry"
	"colod/internal/certs"
	"colod/internal/util/lazyre"
)

// Config says which cluster to use, and how to authenticate. Endpoints must be set, and TLS unless
// Plain is set.
type Config struct {
	// Endpoints are the client URLs of the members of one cluster, https://host:port. Members that
	// are not named are never asked.
	Endpoints []string
	// Prefix begins every key; it starts with a slash. Empty means /colod. VMs of one cluster must
	// have different names under one prefix.
	Prefix string
	// TLS are the files of the connection. They are read again at every connection, so that neither
	// a new certificate nor a new authority needs a restart.
	TLS TLS
	// Plain allows http endpoints, where anybody on the network can become a primary. For tests.
	Plain bool

	// Kept is where the cluster's identity is kept: from then on this host uses no other cluster.
	Kept witness.Kept

	// Timeout bounds an operation whose context has no deadline; default 3 s.
	Timeout time.Duration
	// Hedge is the silence of one endpoint after which the next one is asked as well; default 100
	// ms.
	Hedge time.Duration
	// Attempt bounds one request to one endpoint; default 1 s.
	Attempt time.Duration

	// Doubt is called when a request has had no answer in time, and with nil when a connection has
	// ended. It must not block.
	Doubt func(error)

	// Dial connects to addr, host:port; nil uses net.Dialer.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
}

// TLS names PEM files.
type TLS struct {
	CA, Cert, Key string
	// ServerName is the name that the members' certificates must hold; empty means the host of each
	// endpoint.
	ServerName string
	// Kept is where the last usable files are kept. If it is set, unusable files are no error of
	// Open. They have the effect of an unreachable etcd until they are repaired.
	Kept string
}

// Defaults of Config.
const (
	DefaultPrefix  = "/colod"
	DefaultTimeout = 3 * time.Second
	DefaultHedge   = 100 * time.Millisecond
	DefaultAttempt = time.Second
)

// maxEndpoints is more than any sensible cluster has members.
const maxEndpoints = 16

// Witness is an open connection to the etcd cluster that serves as the witness. It is safe for use
// by many goroutines.
type Witness struct {
	cfg       Config
	files     *certs.Files // nil without TLS
	endpoints []*endpoint
	preferred atomic.Uint32 // index of the endpoint that answered last
	number    number        // etcd's ID of the cluster
	keeps     atomic.Bool   // the cluster's identity is in the file cfg.Kept
	keeping   sync.Mutex    // held while that file is written

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	work   sync.WaitGroup // attempts under way

	mu       sync.Mutex
	closed   bool
	identity identity             // of the cluster; none until the first contact
	seen     map[string]state     // by VM: the newest record that was seen
	alive    map[string]time.Time // by host: when it was last seen alive
	ends     map[string]time.Time // by member: when the certificate that it showed last expires

	register sync.Mutex      // held while the registry is written
	owns     map[string]*own // by host
}

// state is a record as etcd holds it.
type state struct {
	record   witness.Record
	raw      []byte // the key's value; nil = no key
	revision int64  // the key's mod revision; 0 = no key
	writer   string // token of the swap that wrote it
}

var (
	_ witness.Witness   = (*Witness)(nil)
	_ registry.Registry = (*Witness)(nil)
)

var prefixForm = lazyre.New(`^(/[A-Za-z0-9._-]+)+$`)

// Open checks the configuration and begins to connect. An etcd that is unreachable is no error
// here, as colod must be able to start and to adopt its VMs meanwhile: see Ready. ctx is for
// opening only.
func Open(ctx context.Context, cfg Config) (*Witness, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("open etcd: %w", err)
	}
	if err := cfg.complete(); err != nil {
		return nil, fmt.Errorf("open etcd: %w", err)
	}
	files, err := cfg.openTLS()
	if err != nil {
		return nil, fmt.Errorf("open etcd: %w", err)
	}
	a, err := connect(ctx, cfg, files)
	if err != nil {
		return nil, fmt.Errorf("open etcd: %w", err)
	}
	return a, nil
}

// connect is Open for a configuration that is complete.
func connect(ctx context.Context, cfg Config, files *certs.Files) (*Witness, error) {
	a := &Witness{cfg: cfg, files: files, seen: map[string]state{}, alive: map[string]time.Time{}, ends: map[string]time.Time{}, owns: map[string]*own{}}
	// Load the identity of the cluster that this host has used before, if it has used one.
	if err := a.remember(); err != nil {
		return nil, err
	}
	a.ctx, a.cancel = context.WithCancel(context.WithoutCancel(ctx))
	for i, url := range cfg.Endpoints {
		e, err := newEndpoint(a.ctx, i, url, cfg, files, &a.number, zap.NewNop())
		if err != nil {
			return nil, errors.Join(err, a.Close())
		}
		a.endpoints = append(a.endpoints, e)
	}
	return a, nil
}

// complete fills in the defaults and reports what cannot be used.
func (c *Config) complete() error {
	c.Endpoints = slices.Clone(c.Endpoints)
	c.Prefix = cmp.Or(c.Prefix, DefaultPrefix)
	def := func(d *time.Duration, v time.Duration) error {
		if *d == 0 {
			*d = v
		}
		if *d < 0 {
			return fmt.Errorf("duration %s is negative", *d)
		}
		return nil
	}
	if err := errors.Join(def(&c.Timeout, DefaultTimeout), def(&c.Hedge, DefaultHedge), def(&c.Attempt, DefaultAttempt)); err != nil {
		return err
	}
	switch {
	case !prefixForm().MatchString(c.Prefix):
		return fmt.Errorf("prefix %q: it begins with a slash, ends with none, and has letters, digits, dots, dashes and underscores between them", c.Prefix)
	case len(c.Endpoints) == 0:
		return errors.New("no endpoints: name the client URL of each member, such as https://198.51.100.11:2379")
	case len(c.Endpoints) > maxEndpoints:
		return fmt.Errorf("%d endpoints, at most %d allowed", len(c.Endpoints), maxEndpoints)
	}
	for i, e := range c.Endpoints {
		if err := checkEndpoint(e, c.Plain); err != nil {
			return err
		}
		if slices.Contains(c.Endpoints[:i], e) {
			return fmt.Errorf("endpoint %s is given twice", e)
		}
	}
	return nil
}

// Close ends every operation under way and all connections. Records stay.
func (a *Witness) Close() error {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.cancel()
	var errs []error
	for _, e := range a.endpoints {
		errs = append(errs, e.close())
	}
	a.work.Wait()
	return errors.Join(errs...)
}

// begin counts a goroutine that Close waits for; it reports false after Close. After true, the
// caller must call a.work.Done.
func (a *Witness) begin() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return false
	}
	a.work.Add(1)
	return true
}

// bounded gives an operation its deadline, and ends it with Close.
func (a *Witness) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	cancelTimeout := func() {}
	if _, ok := ctx.Deadline(); !ok {
		ctx, cancelTimeout = context.WithTimeout(ctx, a.cfg.Timeout)
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(a.ctx, cancel)
	return ctx, func() { stop(); cancel(); cancelTimeout() }
}

// Keys in etcd. registry.go lists those of the registry.

func (a *Witness) identityKey() string { return a.cfg.Prefix + "/identity" }

func (a *Witness) recordKey(vm string) string { return a.cfg.Prefix + "/pairs/" + vm + "/record" }

var nameForm = lazyre.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,47}$`)

func checkName(kind, name string) error {
	if !nameForm().MatchString(name) {
		return fmt.Errorf("%q is not the name of a %s", name, kind)
	}
	return nil
}

// newToken is 128 random bits.
func newToken() string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
