package wizard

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

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/coordinator/site"
	"colod/internal/exitcode"
	"colod/internal/sys/hostnet"
)

// SetUpFirstHost sets up the host that issues the certificates, and waits for the other machines.
// On a configured host it continues an earlier run, or adds a host.
func (w *Wizard) SetUpFirstHost(ctx context.Context) error {
	if os.Geteuid() != 0 {
		return errNotRoot
	}
	if err := errors.Join(w.checkEtcdOptions(), w.checkWitnessOptions(), w.checkShareOptions()); err != nil {
		return exitcode.UsageError(err)
	}
	there, err := fileExists(setup.Config)
	if err != nil {
		return err
	}
	if there {
		return w.resumeFirstHost(ctx)
	}
	if w.RenewWitness || w.Share {
		return fmt.Errorf("--witness and --share are for a host that is set up, and %s does not exist: run colod setup without them", setup.Config)
	}
	if err := w.checkHost(ctx); err != nil {
		return err
	}
	n, err := w.askHost(ctx, "")
	if err != nil {
		return err
	}
	cluster := setup.NewCluster(n.Name)
	cluster.Timeout = n.Timeout
	dir, err := w.findCADir()
	if err != nil {
		return err
	}
	if cluster.Hosts, err = setup.MakeAuthority(filepath.Join(dir, "nodes"), setup.HostsAuthority); err != nil {
		return err
	}
	roles := []setup.Role{setup.Host}
	if len(w.Etcd) > 0 {
		id, err := setup.ReadIdentity(w.EtcdCA, w.EtcdCert, w.EtcdKey)
		if err != nil {
			return err
		}
		cluster.Client = &id
	} else {
		if cluster.Members, err = setup.MakeAuthority(filepath.Join(dir, "etcd"), setup.EtcdAuthority); err != nil {
			return err
		}
		roles = []setup.Role{setup.Witness, setup.Host}
	}
	if err := setup.Conflict("/", setup.HostFiles(n, cluster.Authorities())); err != nil {
		return err
	}
	w.printf("The authorities are in %s. The second host gets a copy, so that either host can replace the other.", dir)
	return w.awaitMachines(ctx, cluster, n, roles)
}

// checkEtcdOptions checks the options for an existing etcd.
func (w *Wizard) checkEtcdOptions() error {
	given := 0
	for _, f := range []string{w.EtcdCA, w.EtcdCert, w.EtcdKey} {
		if f != "" {
			given++
		}
	}
	if len(w.Etcd) == 0 && given == 0 {
		return nil
	}
	if len(w.Etcd) == 0 || given != 3 {
		return errors.New("an existing etcd needs --etcd, --etcd-ca, --etcd-cert and --etcd-key together")
	}
	if w.WitnessSSH != "" {
		return errors.New("--witness-ssh sets up a new etcd, and --etcd names an existing one: choose one of them")
	}
	for _, e := range w.Etcd {
		if !strings.HasPrefix(e, "https://") || strings.ContainsAny(e, "' \n") {
			return fmt.Errorf("%q is no endpoint of etcd with TLS, such as https://198.51.100.3:2379", e)
		}
	}
	return nil
}

func (w *Wizard) checkWitnessOptions() error {
	if w.WitnessAddress != "" && (!w.RenewWitness || net.ParseIP(w.WitnessAddress) == nil) {
		return errors.New("--witness-address takes the witness's new IP address, and needs --witness")
	}
	if w.WitnessProgram == "" {
		return nil
	}
	if w.WitnessSSH == "" {
		return errors.New("--witness-program needs --witness-ssh")
	}
	_, err := os.Stat(w.WitnessProgram)
	return err
}

// resumeFirstHost continues on a configured host. It waits for the second host, adds or replaces
// one, shares the authorities, or sets up the witness again.
func (w *Wizard) resumeFirstHost(ctx context.Context) error {
	cfg, err := config.LoadToExtend(setup.Config)
	if err != nil {
		return err
	}
	cfg = site.FollowWitness(cfg)
	w.configured = cfg
	here := fmt.Sprintf("this host is configured already (%s, as %s), and colod setup replaces no configuration", setup.Config, cfg.Node)
	if cl, err := w.Daemon.FetchCluster(ctx); err == nil && !w.AddHost && !w.RenewWitness && !w.Share {
		if up := listPeersUp(cl); len(up) > 0 {
			if w.HostSSH != "" && !isConnected(ctx, cl, w.HostSSH) {
				return fmt.Errorf("nothing was changed: %s is not among the connected hosts (%s). To add it, or to replace a lost host with it, run colod host add NAME --ssh %[1]s",
					w.HostSSH, strings.Join(append([]string{cl.Node}, up...), ", "))
			}
			w.printf("%s. To add or replace a host, use colod host add.", strings.ToUpper(here[:1])+here[1:])
			w.adviseSharing(cfg)
			return w.reportConfigured(ctx, cl, up)
		}
	}
	dir, err := w.findCADir()
	if err != nil {
		return err
	}
	address, _, err := net.SplitHostPort(cfg.Listen)
	if err != nil || net.ParseIP(address) == nil || cfg.Arbiter.Etcd == nil {
		return fmt.Errorf("%s. It can add hosts only if listen is an IP address and the witness is etcd", here)
	}
	// The hosts must not replace the authorities while a machine may still get the present ones.
	if own, err := setup.FindCADir(); err == nil {
		if unlock, err := setup.LockDir(own, true); err == nil { // the host may hold none
			defer unlock()
		}
	}
	cluster := setup.NewCluster(cfg.Node)
	cluster.Group = w.findGroup(cfg.Node)
	if cfg.Heartbeat.Timeout.D() >= hostnet.BondTimeout {
		cluster.Timeout = cfg.Heartbeat.Timeout.D()
	}
	if cluster.Hosts, err = setup.OpenTrusted(filepath.Join(dir, "nodes"), cfg.TLS.CA); err != nil {
		return fmt.Errorf("this host (%s) does not hold the authorities: %w. If another host has them, run colod setup --share there. "+
			"If you have a copy of its directory colod-ca, name it with --ca-dir. Otherwise see \"Lost authorities\" in docs/hosts.md", cfg.Node, err)
	}
	e := cfg.Arbiter.Etcd
	id, err := setup.ReadIdentity(e.CA, e.Cert, e.Key)
	if err != nil {
		return err
	}
	if cluster.Members, err = setup.OpenTrusted(filepath.Join(dir, "etcd"), e.CA); err != nil {
		cluster.Members, cluster.Client = nil, &id // an etcd that setup has not made
	}
	n := setup.LocalHost{Name: cfg.Node, Address: address}
	if w.RenewWitness {
		return w.renewWitness(ctx, cluster, n, e.Endpoints)
	}
	if w.Share {
		return w.awaitMachines(ctx, cluster, n, []setup.Role{setup.Share})
	}
	w.lost = w.findLostHosts(ctx)
	w.printf("This host is configured as %s. Another host can join it, or replace a lost one.", cfg.Node)
	if err := client.Systemctl(ctx, "enable", "--now", "colod"); err != nil {
		return err
	}
	if err := cluster.Ready(e.Endpoints, func(*setup.Grant) error { return nil }); err != nil {
		return err
	}
	return w.awaitMachines(ctx, cluster, n, []setup.Role{setup.Host})
}

// isConnected reports whether a destination of ssh is another host that is up, by its name or
// address.
func isConnected(ctx context.Context, cl *api.Cluster, destination string) bool {
	host := destination[strings.LastIndex(destination, "@")+1:]
	short, _, _ := strings.Cut(host, ".")
	hasPeer := func(matches func(name, address string) bool) bool {
		return slices.ContainsFunc(cl.Nodes, func(n api.ClusterNode) bool {
			address, _, _ := net.SplitHostPort(n.Address)
			return n.Up && n.Name != cl.Node && matches(n.Name, address)
		})
	}
	if hasPeer(func(name, address string) bool { return name == host || name == short || address == host }) {
		return true
	}
	addresses, _ := lookUpHost(ctx, host) // a name that only ssh knows has none
	return hasPeer(func(_, address string) bool { return slices.Contains(addresses, address) })
}

// lookUpHost is a variable for tests.
var lookUpHost = net.DefaultResolver.LookupHost

// reportConfigured reports on a host that is connected with the other hosts in up. It fails if the
// witness cannot be used.
func (w *Wizard) reportConfigured(ctx context.Context, cl *api.Cluster, up []string) error {
	if err := w.checkWitness(ctx, cl); err != nil {
		return addWitnessAdvice(fmt.Errorf("host %s is connected to host %s, but %w", cl.Node, strings.Join(up, ", host "), err))
	}
	return w.reportConnected(cl.Node, up)
}

// renewWitness gives the witness a new certificate, or sets up an empty machine in its place.
func (w *Wizard) renewWitness(ctx context.Context, cluster *setup.Cluster, n setup.LocalHost, endpoints []string) error {
	if cluster.Members == nil {
		dir, _ := w.findCADir()
		return fmt.Errorf("the witness's certificate is not from an authority in %s; name its place with --ca-dir, or renew it where it was made", dir)
	}
	if w.witnessAddress = w.WitnessAddress; len(endpoints) == 1 && w.WitnessAddress == "" {
		if u, err := url.Parse(endpoints[0]); err == nil && net.ParseIP(u.Hostname()) != nil {
			w.witnessAddress = u.Hostname()
		}
	}
	return w.awaitMachines(ctx, cluster, n, []setup.Role{setup.Witness}, endpoints...)
}
