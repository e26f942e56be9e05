package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"colod/coordinator/config"
	"colod/internal/admin/setup"
)

// joined is what a machine has reported after it got its grant.
type joined struct {
	role setup.Role
	setup.Request
	err error
}

// first sets up the host that the other ones get their certificates from.
func (s *setting) first(ctx context.Context) error {
	if os.Geteuid() != 0 {
		return errors.New("run colod setup as root")
	}
	if err := errors.Join(s.checkEtcd(), s.checkWitness()); err != nil {
		return usageError(err)
	}
	there, err := exists(setup.Config)
	if err != nil {
		return err
	}
	if there {
		return s.further(ctx)
	}
	if s.witness {
		return fmt.Errorf("--witness is for a first host that is set up, and %s does not exist: run colod setup without it", setup.Config)
	}
	if err := s.look(ctx); err != nil {
		return err
	}
	n, err := s.who(ctx, "")
	if err != nil {
		return err
	}
	cluster := setup.NewCluster(n.Name)
	dir, err := s.caDir()
	if err != nil {
		return err
	}
	if cluster.Nodes, err = setup.MakeAuthority(filepath.Join(dir, "nodes"), "colod authority"); err != nil {
		return err
	}
	roles := []setup.Role{setup.Host}
	if len(s.etcd) > 0 {
		id, err := setup.ReadIdentity(s.etcdCA, s.cert, s.key)
		if err != nil {
			return err
		}
		cluster.Client = &id
	} else {
		if cluster.Members, err = setup.MakeAuthority(filepath.Join(dir, "etcd"), "etcd of colod"); err != nil {
			return err
		}
		roles = []setup.Role{setup.Witness, setup.Host}
	}
	if err := setup.Conflict("/", setup.HostFiles(n, cluster.Authorities())); err != nil {
		return err
	}
	s.say("The authorities are in %s. Keep this directory: new hosts and new certificates need it.", dir)
	return s.gather(ctx, cluster, n, roles)
}

func (s *setting) checkEtcd() error {
	given := 0
	for _, f := range []string{s.etcdCA, s.cert, s.key} {
		if f != "" {
			given++
		}
	}
	if len(s.etcd) == 0 && given == 0 {
		return nil
	}
	if len(s.etcd) == 0 || given != 3 {
		return errors.New("an existing etcd needs --etcd, --etcd-ca, --etcd-cert and --etcd-key together")
	}
	if s.witnessSSH != "" {
		return errors.New("--witness-ssh sets up a new etcd, and --etcd names an existing one: choose one of them")
	}
	for _, e := range s.etcd {
		if !strings.HasPrefix(e, "https://") || strings.ContainsAny(e, "' \n") {
			return fmt.Errorf("%q is no endpoint of etcd with TLS, such as https://198.51.100.3:2379", e)
		}
	}
	return nil
}

func (s *setting) checkWitness() error {
	if s.witnessProgram == "" {
		return nil
	}
	if s.witnessSSH == "" {
		return errors.New("--witness-program needs --witness-ssh")
	}
	_, err := os.Stat(s.witnessProgram)
	return err
}

// further continues on a host that is configured: it waits for the second host, or adds one.
func (s *setting) further(ctx context.Context) error {
	cfg, err := config.LoadToExtend(setup.Config)
	if err != nil {
		return err
	}
	here := fmt.Sprintf("this host is configured already (%s, node %s), and colod setup replaces no configuration", setup.Config, cfg.Node)
	if cl, err := s.fetchCluster(ctx); err == nil && !s.another && !s.witness {
		if up := neighbours(cl); len(up) > 0 {
			s.say("%s. To add a host, use colod setup --add.", strings.ToUpper(here[:1])+here[1:])
			return s.done(cfg.Node, up)
		}
	}
	dir, err := s.caDir()
	if err != nil {
		return err
	}
	address, _, err := net.SplitHostPort(cfg.Listen)
	if err != nil || net.ParseIP(address) == nil || cfg.Arbiter.Etcd == nil {
		return fmt.Errorf("%s. It can add hosts only if listen is an IP address and arbiter is etcd", here)
	}
	cluster := setup.NewCluster(cfg.Node)
	if cluster.Nodes, err = setup.OpenAuthority(filepath.Join(dir, "nodes")); err != nil {
		return fmt.Errorf("%s. To add a host, it needs the authority of the nodes: %w; name its place with --ca-dir", here, err)
	}
	e := cfg.Arbiter.Etcd
	id, err := setup.ReadIdentity(e.CA, e.Cert, e.Key)
	if err != nil {
		return err
	}
	if cluster.Members, err = setup.OpenAuthority(filepath.Join(dir, "etcd")); err != nil {
		cluster.Members, cluster.Client = nil, &id // an etcd of others
	}
	n := setup.Node{Name: cfg.Node, Address: address}
	if s.witness {
		return s.renewWitness(ctx, cluster, n, e.Endpoints)
	}
	s.say("This host is configured as node %s. Another host can join it.", cfg.Node)
	if err := systemctl(ctx, "enable", "--now", "colod"); err != nil {
		return err
	}
	if err := cluster.Ready(e.Endpoints, func(*setup.Grant) error { return nil }); err != nil {
		return err
	}
	return s.gather(ctx, cluster, n, []setup.Role{setup.Host})
}

// renewWitness gives the witness a new certificate.
func (s *setting) renewWitness(ctx context.Context, cluster *setup.Cluster, n setup.Node, endpoints []string) error {
	if cluster.Members == nil {
		dir, _ := s.caDir()
		return fmt.Errorf("the witness's certificate is not of an authority in %s; name its place with --ca-dir, or renew it where it was made", dir)
	}
	if len(endpoints) == 1 {
		if u, err := url.Parse(endpoints[0]); err == nil && net.ParseIP(u.Hostname()) != nil {
			s.witnessAt = u.Hostname()
		}
	}
	return s.gather(ctx, cluster, n, []setup.Role{setup.Witness}, endpoints...)
}

// gather waits for the other machines. The first host is configured as soon as etcd answers, unless it uses endpoints already.
func (s *setting) gather(ctx context.Context, cluster *setup.Cluster, n setup.Node, roles []setup.Role, endpoints ...string) error {
	outer := ctx
	ctx, cancel := context.WithTimeoutCause(ctx, s.valid, errors.New("the codes have expired; run colod setup again to continue"))
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	ln, err := net.Listen("tcp", s.at(n.Address))
	if err != nil {
		return fmt.Errorf("wait for the other machines: %w; if another colod setup runs here, end it, or choose another --port", err)
	}
	server, err := setup.NewServer()
	if err != nil {
		return err
	}
	cluster.Connected = func() []string {
		cl, err := s.fetchCluster(ctx)
		if err != nil { // colod does not run here yet
			return nil
		}
		return neighbours(cl)
	}
	came := make(chan joined)
	server.Give = func(ctx context.Context, role setup.Role, r setup.Request, wait func(string)) (*setup.Grant, error) {
		s.say("%s (%s) has joined.", r.Name, r.Address)
		return cluster.Give(ctx, role, r, wait)
	}
	server.Done = func(role setup.Role, r setup.Request, err error) {
		select {
		case came <- joined{role, r, err}:
		case <-ctx.Done():
		}
	}
	var refused atomic.Int32
	server.Refused = func(from net.Addr) {
		if refused.Add(1) <= 10 { // whoever tries many fills no screen
			s.say("Refused a wrong code from %s.", from)
		}
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(ctx, ln) }()
	defer func() { stop(nil); <-served }()

	if len(s.etcd) > 0 {
		if err := s.settle(ctx, cluster, n, s.etcd); err != nil {
			return why(outer, ctx, err)
		}
	}
	typed, err := s.invite(ctx, stop, server, n, roles)
	if err != nil {
		return err
	}
	other := ""
	for _, role := range roles {
		r, err := s.await(ctx, server, n, came, role)
		if err != nil {
			return why(outer, ctx, err)
		}
		if role == setup.Witness && len(endpoints) > 0 {
			return s.renewed(r, endpoints)
		}
		if role == setup.Witness {
			if err := s.settle(ctx, cluster, n, []string{r.Endpoint()}); err != nil {
				return why(outer, ctx, err)
			}
		}
		other = r.Name // at the end that of the host
	}
	select {
	case <-typed:
	case <-ctx.Done():
		return why(outer, ctx, ctx.Err())
	}
	return s.finish(ctx, n.Name, other)
}

// renewed reports a witness that has a new certificate.
func (s *setting) renewed(r setup.Request, endpoints []string) error {
	if !slices.Contains(endpoints, r.Endpoint()) {
		return fmt.Errorf("%s answers at %s, and the hosts use %s: correct arbiter.etcd.endpoints in %s on all hosts", r.Name, r.Endpoint(), strings.Join(endpoints, ", "), setup.Config)
	}
	if s.json {
		s.printJSON(map[string]any{"witness": r.Name, "endpoint": r.Endpoint()})
	}
	return nil
}

// why is the reason for the end of ctx, if that is what err comes from. outer ends by Ctrl-C.
func why(outer, ctx context.Context, err error) error {
	switch {
	case outer.Err() != nil:
		return fmt.Errorf("%w; run colod setup again to continue", errInterrupted)
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return err
}

// invite shows what to type on the other machines, or types it there: until done is closed.
func (s *setting) invite(ctx context.Context, stop context.CancelCauseFunc, server *setup.Server, n setup.Node, roles []setup.Role) (done <-chan struct{}, err error) {
	remote := map[setup.Role]string{setup.Host: s.hostSSH, setup.Witness: s.witnessSSH}
	var typed []map[string]string
	var over []func() error
	for _, role := range roles {
		code, err := server.NewCode(role, s.at(n.Address), s.valid)
		if err != nil {
			return nil, err
		}
		if to := remote[role]; to != "" {
			over = append(over, func() error { return s.overSSH(ctx, to, code) })
			continue
		}
		s.show(code)
		line := map[string]string{"role": string(role), "command": "colod setup " + code.String()}
		if role == setup.Witness {
			line["witness_command"] = "colod-witness setup " + s.ownEtcd(code)
		}
		typed = append(typed, line)
	}
	if s.json && len(typed) > 0 {
		s.printJSON(map[string]any{"type": typed})
	}
	end := make(chan struct{})
	go func() { // one after the other, as each may ask for a password
		defer close(end)
		for _, run := range over {
			if err := run(); err != nil {
				stop(err)
				return
			}
		}
	}()
	return end, nil
}

// ownEtcd are the arguments of colod-witness. In a cloud that machine does not know the address by which the hosts reach it.
func (s *setting) ownEtcd(code setup.Code) string {
	if s.witnessAt == "" {
		return code.String()
	}
	return code.String() + " --address " + s.witnessAt
}

func (s *setting) show(code setup.Code) {
	if code.Role == setup.Host {
		s.say("\nOn the second host, with colod installed, type as root:\n\n    colod setup %s\n", code)
		return
	}
	s.say("\nOn the witness, with a copy of the program colod-witness for its processor, type as root:\n\n    ./colod-witness setup %s\n\n"+
		"Or, with Debian's etcd-server installed and a copy of /usr/bin/colod:\n\n    colod setup %s\n", s.ownEtcd(code), code)
}

// await waits until the machine has joined. A code whose use failed is replaced.
func (s *setting) await(ctx context.Context, server *setup.Server, n setup.Node, came <-chan joined, role setup.Role) (setup.Request, error) {
	what := map[setup.Role]string{setup.Host: "the second host", setup.Witness: "the witness"}
	s.say("Waiting for %s.", what[role])
	began := time.Now()
	for {
		select {
		case <-ctx.Done():
			return setup.Request{}, ctx.Err()
		case j := <-came:
			switch {
			case j.err != nil:
				s.say("%s (%s): %v", j.Name, j.Address, j.err)
				code, err := server.NewCode(j.role, s.at(n.Address), s.valid)
				if err != nil {
					return setup.Request{}, err
				}
				s.show(code)
			case j.role == role:
				s.say("%s (%s) is set up, after %s.", j.Name, j.Address, time.Since(began).Round(time.Second))
				return j.Request, nil
			}
		}
	}
}

// settle waits until etcd answers, configures this host, and lets the others have their grants.
func (s *setting) settle(ctx context.Context, cluster *setup.Cluster, n setup.Node, endpoints []string) error {
	id, err := cluster.Towards(n.Name)
	if err != nil {
		return err
	}
	last := ""
	for {
		err := setup.Reach(ctx, endpoints, id)
		if err == nil {
			break
		}
		if ctx.Err() == nil && err.Error() != last {
			last = err.Error()
			s.say("This host cannot reach etcd yet: %v. Is its TCP port open there?", err)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
		}
	}
	return cluster.Ready(endpoints, func(g *setup.Grant) error { return s.configure(ctx, n, g) })
}
