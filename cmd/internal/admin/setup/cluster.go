package setup

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"colod/coordinator/witness"
	"colod/internal/certs"
)

// This file decides which machines may join, and makes their grants. The first host is the one on
// which colod setup waits for the others. A machine proves a code that was typed there, which also
// names its role (code.go). It then gets a grant: its certificates and the common settings
// (grant.go).

// Cluster is what the first host knows of all hosts, and signs for them.
type Cluster struct {
	First   string        // name of the host that invites the others
	Group   string        // name of all hosts on the witness: that of the host that was set up first; "" = not known
	Hosts   *Authority    // the authority of the hosts
	Members *Authority    // of etcd and its clients; nil for an etcd that setup has not made
	Client  *Identity     // the client certificate for such an etcd
	Timeout time.Duration // see Grant
	// Connected are the names of hosts that run; nil if there is none yet.
	Connected func() []string
	// Lost are the IP addresses of known hosts that do not answer, by name; nil if there is none
	// yet.
	Lost func() map[string]string
	// HostAddresses are the addresses that a new witness may not have; nil for no such limit.
	HostAddresses func() []netip.Addr

	mu        sync.Mutex
	names     map[string]Role
	addresses map[string]netip.Addr // of the machines in names
	endpoints []string
	ready     chan struct{}
}

// NewCluster makes a Cluster whose first host has this name.
func NewCluster(first string) *Cluster {
	return &Cluster{First: first, Group: first, names: map[string]Role{}, addresses: map[string]netip.Addr{}, ready: make(chan struct{})}
}

// Ready says where etcd answers. own sets up the first host. Then hosts that wait for that get
// their grants.
func (c *Cluster) Ready(endpoints []string, own func(*Grant) error) error {
	c.mu.Lock()
	c.endpoints = endpoints
	c.mu.Unlock()
	g, err := c.host(c.First)
	if err == nil {
		err = own(g)
	}
	if err == nil {
		close(c.ready)
	}
	return err
}

// Authorities returns the part that all grants have in common, which is known before any is made.
func (c *Cluster) Authorities() *Grant {
	g := &Grant{Host: Identity{CA: c.Hosts.pem}}
	if c.Client != nil {
		g.Etcd = *c.Client
	} else {
		g.Etcd.CA = c.Members.pem
	}
	return g
}

// Give makes the grant of a host that has proved its code.
func (c *Cluster) Give(ctx context.Context, role Role, r Request, wait func(what string)) (*Grant, error) {
	if role == Share {
		if c.Connected == nil || !slices.Contains(c.Connected(), r.Name) {
			return nil, fmt.Errorf("host %q is not connected to %s: see colod host list", r.Name, c.First)
		}
		return &Grant{First: c.First, Keys: c.Keys()}, nil
	}
	if err := c.take(ctx, role, r); err != nil {
		return nil, err
	}
	if role == Witness {
		id, err := c.Members.Issue(r.Name, net.ParseIP(r.Address))
		return &Grant{First: cmp.Or(c.Group, c.First), Etcd: id, Port: etcdPort}, err
	}
	select {
	case <-c.ready:
	default:
		wait("the witness")
		select {
		case <-c.ready:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	g, err := c.host(r.Name)
	if err == nil {
		g.Timeout, g.Keys = c.Timeout, c.Keys()
	}
	return g, err
}

// host is the grant of a host that runs VMs.
func (c *Cluster) host(name string) (*Grant, error) {
	host, err := c.Hosts.Issue(name, nil)
	if err != nil {
		return nil, err
	}
	client, err := c.Towards(name)
	if err != nil {
		return nil, err
	}
	return &Grant{First: c.First, Endpoints: c.endpoints, Host: host, Etcd: client}, nil
}

// Towards is the identity of a host towards etcd.
func (c *Cluster) Towards(name string) (Identity, error) {
	if c.Members == nil {
		return *c.Client, nil
	}
	return c.Members.Issue(name, nil)
}

// take reserves the name and the address of a machine that joins. It refuses a machine whose
// certificate would also be valid for another one.
func (c *Cluster) take(ctx context.Context, role Role, r Request) error {
	if err := CheckName(r.Name); err != nil {
		return err
	}
	if ip := net.ParseIP(r.Address); ip == nil || !ip.IsGlobalUnicast() {
		return fmt.Errorf("%q is not an address by which other hosts can reach this one; choose one with --address", r.Address)
	}
	connected := c.Connected != nil && slices.Contains(c.Connected(), r.Name)
	if role == Host && c.Lost != nil {
		if err := checkReplacement(r, c.Lost()); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if had, ok := c.names[r.Name]; connected || r.Name == c.First || ok && had != role {
		return fmt.Errorf("the name %s belongs to another host; choose one with --name", r.Name)
	}
	address, _ := netip.ParseAddr(r.Address) // it was checked above
	address = address.Unmap()
	if c.sharesMachine(ctx, role, address) {
		return fmt.Errorf("%s would be both a host and the witness: %w", r.Address, ErrSharedMachine)
	}
	c.names[r.Name], c.addresses[r.Name] = role, address
	return nil
}

// ErrSharedMachine refuses a witness on one of the hosts.
var ErrSharedMachine = errors.New("the witness needs a third machine, because the VMs stop if a host and the witness fail together")

// sharesMachine reports whether a new host has the witness's address, or a new witness a host's.
func (c *Cluster) sharesMachine(ctx context.Context, role Role, address netip.Addr) bool {
	for name, had := range c.names {
		if had != role && c.addresses[name] == address {
			return true
		}
	}
	if role == Witness {
		return c.HostAddresses != nil && slices.Contains(c.HostAddresses(), address)
	}
	return witness.DependsOn(ctx, c.endpoints, []netip.Addr{address})
}

// checkReplacement refuses a host with only the name or only the address of a lost one. The running
// daemons and the VMs' descriptions keep the two together, so they would not connect with it.
func checkReplacement(r Request, lost map[string]string) error {
	if address, ok := lost[r.Name]; ok {
		if address == r.Address {
			return nil
		}
		return fmt.Errorf("the other hosts know %[1]s at %[2]s, and this machine has %[3]s. To replace %[1]s, give this machine the address %[2]s "+
			"(add --address %[2]s if it has several). To keep %[3]s, join under a new name: change the host name, or add --name", r.Name, address, r.Address)
	}
	for name, address := range lost {
		if address == r.Address {
			return fmt.Errorf("%[1]s is the address of the lost host %[2]s, and this machine is named %[3]s. To replace %[2]s, "+
				"run hostnamectl set-hostname %[2]s here, or add --name %[2]s", address, name, r.Name)
		}
	}
	return nil
}

// CheckName refuses a name that a host cannot have.
func CheckName(name string) error {
	if !certs.ValidName(name) || net.ParseIP(name) != nil {
		return fmt.Errorf("%q is not a valid host name; use a DNS name such as a or host1.example.org", name)
	}
	return nil
}

// Reach asks each endpoint of etcd whether it is well.
func Reach(ctx context.Context, endpoints []string, id Identity) error {
	cert, err := tls.X509KeyPair(id.Cert, id.Key)
	if err != nil {
		return fmt.Errorf("certificate for etcd: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(id.CA) {
		return errors.New("the authority of etcd is no certificate in PEM form")
	}
	tr := &http.Transport{TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: pool}, DisableKeepAlives: true}
	for _, e := range endpoints {
		if err := health(ctx, tr, e); err != nil {
			return fmt.Errorf("etcd at %s: %w", e, err)
		}
	}
	return nil
}

func health(ctx context.Context, tr *http.Transport, endpoint string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(endpoint, "/")+"/health", nil)
	if err != nil {
		return err
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1000))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("it is not well: %s %s", resp.Status, strings.TrimSpace(string(body)))
	}
	return err
}
